{{/* A pod may go only after its member was removed, since the others count it towards their majority until then. */}}

{{/* Prints the names of the members whose pods this upgrade deletes, unless it stops the whole cluster. */}}
{{- define "raft.droppedMembers" -}}
{{- $name := include "raft.name" . }}
{{- $replicas := int .Values.replicas }}
{{- $names := list }}
{{- if $replicas }}
{{- $live := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- range untilStep $replicas (dig "spec" "replicas" 0 $live | int) 1 }}
{{- $names = append $names (printf "%s-%d" $name .) }}
{{- end }}
{{- if and (include "raft.hasLiveWitness" .) (not (.Values.witness).enabled) }}{{ $names = append $names "witness" }}{{ end }}
{{- end }}
{{- join " " $names }}
{{- end }}

{{/* Takes the root and the number of a node, and prints the name of its claim if that exists. */}}
{{- define "raft.liveClaim" -}}
{{- $name := printf "data-%s-%d" (include "raft.name" .root) (int .number) }}
{{- if lookup "v1" "PersistentVolumeClaim" .root.Release.Namespace $name }}{{ $name }}{{ end }}
{{- end }}

{{/* A ready pod is a member. The hook in members.yaml asks the cluster about the others. */}}
{{- define "raft.checkDroppedPods" -}}
{{- $name := include "raft.name" . }}
{{- $ready := list }}
{{- range without (include "raft.droppedMembers" . | splitList " ") "" "witness" }}
{{- if include "raft.isReady" (lookup "v1" "Pod" $.Release.Namespace .) }}{{ $ready = append $ready . }}{{ end }}
{{- end }}
{{- if $ready }}
{{- $note := "" }}
{{- if (.Values.witness).enabled }}
{{- $note = "A data node cannot become the witness. If the witness is new, first enable it without lowering replicas.\n" }}
{{- end }}
{{- fail (printf `this upgrade would delete pods that are still members, and the cluster could lose its majority.
%sRemove the members first, and then repeat the upgrade:
  kubectl -n %s exec %s-0 -- raft member remove %s --yes
  kubectl -n %[2]s wait --for=condition=Ready=false pod %[4]s
To upgrade anyway, add %s` $note .Release.Namespace $name (join " " $ready) (include "raft.force" .)) }}
{{- end }}
{{- end }}

{{/* Takes the root, and the live StatefulSet. Volumes outlive their pods, and so show which nodes there were. */}}
{{- define "raft.checkClaims" -}}
{{- $root := .root }}
{{- $replicas := int $root.Values.replicas }}
{{- $running := dig "spec" "replicas" $replicas .live | int }}
{{- if $running }}
{{- /* Members that only `kubectl scale` has stopped are still listed, and need their volumes. */}}
{{- $listed := lookup "v1" "ConfigMap" $root.Release.Namespace (include "raft.name" $root) | dig "data" "RAFT_CLUSTER_MEMBERS" "" }}
{{- $stale := list }}
{{- range untilStep $running $replicas 1 }}
{{- if not (contains (printf ",%s-%d." (include "raft.name" $root) .) $listed) }}
{{- $stale = append $stale (include "raft.liveClaim" (dict "root" $root "number" .)) }}
{{- end }}
{{- end }}
{{- with compact $stale }}
{{- fail (printf `the new pods would get the volumes of earlier nodes, but a removed member can return only with an empty one.
Delete those volumes, and then repeat the upgrade:
  kubectl -n %s delete pvc %s
If "raft member list" still shows these nodes, keep their volumes, and add %s`
  $root.Release.Namespace (join " " .) (include "raft.force" $root)) }}
{{- end }}
{{- else if $replicas }}
{{- with include "raft.liveClaim" (dict "root" $root "number" $replicas) }}
{{- fail (printf `the volume %s shows that this stopped cluster has more than %d nodes, so these might lack a majority.
Start it with all its nodes, and then scale down. If that member was removed, delete its volume, or add %s`
  . $replicas (include "raft.force" $root)) }}
{{- end }}
{{- end }}
{{- end }}
