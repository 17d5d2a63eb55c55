{{/* What the user writes before a value's name: nothing, or "raft." in a subchart of that name. */}}
{{- define "raft.prefix" -}}
{{- range dir .Template.BasePath | splitList "/charts/" | rest }}{{ . }}.{{ end }}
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
{{- $defaults := .Files.Get "defaults.yaml" | fromYaml }}
{{- with include "raft.unknownValues" (dict "values" $values "defaults" $defaults "prefix" $prefix) }}
{{- fail (printf `the chart does not know these values:%s
Correct or remove them; "helm show values" lists the chart's values. If the release has stored them, run
  helm get values %s -n %s -o yaml > values.yaml
then edit that file, and upgrade with "-f values.yaml" instead of "--reuse-values".` . $.Release.Name $.Release.Namespace) }}
{{- end }}
{{- end }}

{{/* Under another name, the nodes would start with empty volumes. Earlier charts ignored fullnameOverride. */}}
{{- define "raft.checkName" -}}
{{- $prefix := include "raft.prefix" . }}
{{- range (lookup "apps/v1" "StatefulSet" .Release.Namespace "").items }}
{{- $isRaft := eq (dig "metadata" "labels" "app.kubernetes.io/name" "" .) "raft" }}
{{- $release := dig "metadata" "annotations" "meta.helm.sh/release-name" "" . }}
{{- $isThisChart := eq (dig "metadata" "annotations" "raft/values" (print "." $prefix) .) (print "." $prefix) }}
{{- if and $isRaft (eq $release $.Release.Name) $isThisChart }}
{{- fail (printf `this upgrade would replace the cluster %s with an empty one named %s.
To keep the data, add --set %sfullnameOverride=%[1]s
To upgrade anyway, add --set %[3]sforceRevision=%[4]d` .metadata.name (include "raft.name" $) $prefix $.Release.Revision) }}
{{- end }}
{{- end }}
{{- end }}

{{/*
With the policy Parallel, Kubernetes stops a pod even if one with a lower number is down, and the disruption budget
does not apply. Takes the root, the live StatefulSet, and the checksum of the new pod template.
*/}}
{{- define "raft.checkPods" -}}
{{- $replicas := int .root.Values.replicas }}
{{- $stopped := list }}
{{- $unready := list }}
{{- /* While volumes are enlarged, the pods have no StatefulSet. */}}
{{- range $number := dig "spec" "replicas" $replicas .live | int | until }}
{{- $name := printf "%s-%d" (include "raft.name" $.root) $number }}
{{- $pod := lookup "v1" "Pod" $.root.Release.Namespace $name }}
{{- $isReady := false }}
{{- range dig "status" "conditions" list $pod }}
{{- if and (eq .type "Ready") (eq .status "True") (not $pod.metadata.deletionTimestamp) }}{{ $isReady = true }}{{ end }}
{{- end }}
{{- if lt $number $replicas }}
{{- $checksum := dig "spec" "template" $pod $.live | dig "metadata" "annotations" "raft/checksum" "" }}
{{- if and $pod (ne $checksum $.checksum) }}{{ $stopped = append $stopped $name }}{{ end }}
{{- if not $isReady }}{{ $unready = append $unready $name }}{{ end }}
{{- else if $isReady }}
{{- $stopped = append $stopped $name }}
{{- end }}
{{- end }}
{{- if and $stopped $unready }}
{{- fail (printf `this upgrade would stop pods, and the cluster could lose its majority. Not ready: %s.
Repeat it when all pods are ready. If it is meant to repair them, add --set %sforceRevision=%d`
  (join ", " $unready) (include "raft.prefix" .root) .root.Release.Revision) }}
{{- end }}
{{- end }}

{{/* Takes the root, and the checksum of the new pod template. */}}
{{- define "raft.checkUpgrade" -}}
{{- /* A plain switch would stay on for all later upgrades with --reuse-values. */}}
{{- if and .root.Release.IsUpgrade (ne (int .root.Values.forceRevision) .root.Release.Revision) }}
{{- $live := lookup "apps/v1" "StatefulSet" .root.Release.Namespace (include "raft.name" .root) }}
{{- if not $live }}{{ include "raft.checkName" .root }}{{ end }}
{{- if not .root.Values.maintenance }}{{ include "raft.checkPods" (set . "live" $live) }}{{ end }}
{{- end }}
{{- end }}
