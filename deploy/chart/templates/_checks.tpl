{{/* What the user writes before a value's name: nothing, or "raft." in a subchart of that name. */}}
{{- define "raft.prefix" -}}
{{- range dir .Template.BasePath | splitList "/charts/" | rest }}{{ . }}.{{ end }}
{{- end }}

{{/* The flag that skips the checks. A plain switch would stay on for all later upgrades with --reuse-values. */}}
{{- define "raft.force" -}}
--set {{ include "raft.prefix" . }}forceRevision={{ .Release.Revision }}
{{- end }}

{{/* Prints nothing unless this is an upgrade without that flag. */}}
{{- define "raft.isChecked" -}}
{{- if and .Release.IsUpgrade (ne (int .Values.forceRevision) .Release.Revision) }}true{{ end }}
{{- end }}

{{/* Takes values, their defaults and their prefix, and prints the names that have no default. */}}
{{- define "raft.unknownValues" -}}
{{- range $key, $value := .values }}
{{- $default := index $.defaults $key }}
{{- $isGroup := kindIs "map" $default }}
{{- if not (or (hasKey $.defaults $key) (kindIs "invalid" $value)) }}
  {{ $.prefix }}{{ $key }}
  {{- if and $.defaults $.isNested }} (known: {{ keys $.defaults | sortAlpha | join ", " }}){{ end }}
{{- else if and (kindIs "map" $value) (or $default (not $isGroup)) }}
{{- $inner := dict "values" $value "defaults" (ternary $default dict $isGroup) "isNested" true }}
{{- include "raft.unknownValues" (set $inner "prefix" (print $.prefix $key ".")) }}
{{- end }}
{{- end }}
{{- end }}

{{/*
The schema could refuse these too, but its error cannot say how to get rid of a value that a release has stored.
Templates cannot read values.yaml, so defaults.yaml links to it. A default of {} allows any keys.
*/}}
{{- define "raft.checkValues" -}}
{{- $prefix := include "raft.prefix" . }}
{{- $values := omit .Values "settings" "global" }}
{{- /* A parent's `condition` usually names this value. */}}
{{- if and $prefix .Values.enabled }}{{ $values = omit $values "enabled" }}{{ end }}
{{- $_ := set $values "image" (omit $values.image "pullSecrets") }}
{{- $defaults := .Files.Get "defaults.yaml" | fromYaml }}
{{- with include "raft.unknownValues" (dict "values" $values "defaults" $defaults "prefix" $prefix) }}
{{- fail (printf `the chart does not know these values:%s
Correct or remove them; "helm show values" lists the chart's values. If the release has stored them, run
  helm get values %s -n %s -o yaml > values.yaml
then edit that file, and upgrade with "-f values.yaml" instead of "--reuse-values".` . $.Release.Name $.Release.Namespace) }}
{{- end }}
{{- range $name, $_ := .Values.settings }}
{{- if hasPrefix "RAFT_WITNESS" $name }}
{{- fail (printf `remove %ssettings.%s: all nodes would get it, and a member keeps its role.
Use %[1]switness.enabled, witness.log and witness.abandonAfter instead.` $prefix $name) }}
{{- end }}
{{- end }}
{{- end }}

{{- define "raft.mebibytes" -}}
{{ regexFind "[0-9]+" . | mul (contains "Gi" . | ternary 1024 1) }}
{{- end }}

{{/* Takes the root, and the values of the witness. */}}
{{- define "raft.checkWitness" -}}
{{- $prefix := include "raft.prefix" .root }}
{{- $replicas := int .root.Values.replicas }}
{{- if .root.Values.standby }}
{{- fail (printf "a standby site has no witness: turn off %sstandby or %[1]switness.enabled" $prefix) }}
{{- else if not (has $replicas (list 0 2 3 4 5)) }}
{{- fail (printf "a witness needs two or four data nodes: set %sreplicas to 2 or 4" $prefix) }}
{{- else if and (has $replicas (list 3 5)) .root.Release.IsInstall (ne (int .root.Values.forceRevision) .root.Release.Revision) }}
{{- fail (printf `%d data nodes survive no more failures with a witness than without: add --set %sreplicas=%d
If this is a step in converting an existing cluster, add --set %[2]sforceRevision=%[4]d`
  $replicas $prefix (sub $replicas 1) .root.Release.Revision) }}
{{- end }}
{{- $needed := include "raft.mebibytes" .witness.log | add 256 }}
{{- if lt (include "raft.mebibytes" .witness.storage.size | int64) $needed }}
{{- fail (printf "the witness's volume is too small: raise %switness.storage.size to %dMi, or lower witness.log" $prefix $needed) }}
{{- end }}
{{- end }}

{{/* Under another name, the nodes would start with empty volumes. Earlier charts ignored fullnameOverride. */}}
{{- define "raft.checkName" -}}
{{- $prefix := include "raft.prefix" . }}
{{- range (lookup "apps/v1" "StatefulSet" .Release.Namespace "").items }}
{{- $isRaft := eq (dig "metadata" "labels" "app.kubernetes.io/name" "" .) "raft" }}
{{- $release := dig "metadata" "annotations" "meta.helm.sh/release-name" "" . }}
{{- $isThisChart := eq (dig "metadata" "annotations" "raft/values" (print "." $prefix) .) (print "." $prefix) }}
{{- $isWitness := eq (dig "metadata" "labels" "app.kubernetes.io/component" "" .) "witness" }}
{{- if and $isRaft (not $isWitness) (eq $release $.Release.Name) $isThisChart }}
{{- fail (printf `this upgrade would replace the cluster %s with an empty one named %s.
To keep the data, add --set %sfullnameOverride=%[1]s
To upgrade anyway, add --set %[3]sforceRevision=%[4]d` .metadata.name (include "raft.name" $) $prefix $.Release.Revision) }}
{{- end }}
{{- end }}
{{- end }}

{{/* Takes a pod, and prints nothing unless it is ready. */}}
{{- define "raft.isReady" -}}
{{- range dig "status" "conditions" list . }}
{{- if and (eq .type "Ready") (eq .status "True") (not $.metadata.deletionTimestamp) }}true{{ end }}
{{- end }}
{{- end }}

{{/* Prints nothing unless the release has a witness. Another cluster may have that name. */}}
{{- define "raft.hasLiveWitness" -}}
{{- $name := printf "%s-witness" (include "raft.name" .) }}
{{- $found := lookup "apps/v1" "StatefulSet" .Release.Namespace $name | default (lookup "v1" "Pod" .Release.Namespace (print $name "-0")) }}
{{- if eq (dig "metadata" "labels" "app.kubernetes.io/component" "" $found) "witness" }}true{{ end }}
{{- end }}

{{/*
With the policy Parallel, Kubernetes stops a pod even if one with a lower number is down, and the disruption budget
does not apply. Takes the root, the live StatefulSet, and the checksum of the new pod template.
*/}}
{{- define "raft.checkPods" -}}
{{- $replicas := int .root.Values.replicas }}
{{- $stopped := list }}
{{- $unready := list }}
{{- $force := include "raft.force" .root }}
{{- /* While volumes are enlarged, the pods have no StatefulSet. */}}
{{- range $number := dig "spec" "replicas" $replicas .live | min $replicas | int | until }}
{{- $name := printf "%s-%d" (include "raft.name" $.root) $number }}
{{- $pod := lookup "v1" "Pod" $.root.Release.Namespace $name }}
{{- $checksum := dig "spec" "template" $pod $.live | dig "metadata" "annotations" "raft/checksum" "" }}
{{- if and $pod (ne $checksum $.checksum) }}{{ $stopped = append $stopped $name }}{{ end }}
{{- if not (include "raft.isReady" $pod) }}{{ $unready = append $unready $name }}{{ end }}
{{- end }}
{{- if include "raft.hasLiveWitness" .root }}
{{- $witness := printf "%s-witness" (include "raft.name" .root) }}
{{- if not (include "raft.isReady" (lookup "v1" "Pod" .root.Release.Namespace (print $witness "-0"))) }}
{{- $unready = append $unready (print $witness "-0") }}
{{- else if not (.root.Values.witness).enabled }}
{{- fail (printf `this upgrade would delete the witness, which is still a member and cannot become a data node.
Keep %switness.enabled=true, and raise replicas to 3 or 5 first. Then run "raft member remove witness", turn the
witness off when its pod is no longer ready, and delete the claim data-%s-0.
To upgrade anyway, add %s` (include "raft.prefix" .root) $witness $force) }}
{{- end }}
{{- end }}
{{- if and $stopped $unready }}
{{- fail (printf `this upgrade would stop pods, and the cluster could lose its majority. Not ready: %s.
Repeat it when all pods are ready. If it is meant to repair them, add %s` (join ", " $unready) $force) }}
{{- end }}
{{- end }}

{{/* Takes the root, and the checksum of the new pod template. */}}
{{- define "raft.checkUpgrade" -}}
{{- if include "raft.isChecked" .root }}
{{- $live := lookup "apps/v1" "StatefulSet" .root.Release.Namespace (include "raft.name" .root) }}
{{- if not $live }}{{ include "raft.checkName" .root }}{{ end }}
{{- $_ := set . "live" $live }}
{{- include "raft.checkDroppedPods" .root }}
{{- include "raft.checkClaims" . }}
{{- include "raft.checkRotation" . }}
{{- /* A restore stops all pods anyway, and is often needed because they are down. */}}
{{- if not (or .root.Values.maintenance (include "raft.isNewRestore" .root)) }}{{ include "raft.checkPods" . }}{{ end }}
{{- end }}
{{- end }}
