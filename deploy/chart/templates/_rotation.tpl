{{/*
The cluster secret is rotated by naming other keys of the Secret. A key's value never changes, so each step restarts
the pods, and a pod's specification shows which secrets it has.
*/}}

{{- define "raft.secretKey" -}}
{{ default "secret" .Values.secretKey }}
{{- end }}

{{- define "raft.secondSecretKey" -}}
{{ hasKey .Values "secondSecretKey" | ternary .Values.secondSecretKey "second_secret" | default "" }}
{{- end }}

{{- define "raft.secretEnv" -}}
{{- $name := include "raft.secret" . -}}
- name: RAFT_CLUSTER_SECRET
  valueFrom: { secretKeyRef: { name: {{ quote $name }}, key: {{ include "raft.secretKey" . | quote }} } }
{{- if not (pick (default dict .Values.settings) "RAFT_CLUSTER_SECOND_SECRET" "RAFT_CLUSTER_SECOND_SECRET_FILE") }}
{{- with include "raft.secondSecretKey" . }}
- name: RAFT_CLUSTER_SECOND_SECRET
  valueFrom: { secretKeyRef: { name: {{ quote $name }}, key: {{ quote . }}, optional: true } }
{{- end }}
{{- end }}
{{- end }}

{{/* Takes the root, and the live StatefulSet. A restarted pod and all others must accept each other's secret. */}}
{{- define "raft.checkRotation" -}}
{{- $root := .root }}
{{- $name := include "raft.name" $root }}
{{- $first := include "raft.secretKey" $root }}
{{- $second := include "raft.secondSecretKey" $root }}
{{- $stored := (lookup "v1" "Secret" $root.Release.Namespace (include "raft.secret" $root)).data }}
{{- if and $root.Values.existingSecret $stored }}
{{- range without (list $first $second) "" "second_secret" }}
{{- if not (hasKey $stored .) }}
{{- fail (printf `the Secret %s has no key %q: add it first, with a value from "openssl rand -hex 32"` $root.Values.existingSecret .) }}
{{- end }}
{{- end }}
{{- end }}
{{- $pods := list }}
{{- range dig "spec" "replicas" $root.Values.replicas .live | int | until }}{{ $pods = append $pods (printf "%s-%d" $name .) }}{{ end }}
{{- if include "raft.hasLiveWitness" $root }}{{ $pods = append $pods (print $name "-witness-0") }}{{ end }}
{{- range $pod := $pods }}
{{- $keys := dict }}
{{- range lookup "v1" "Pod" $root.Release.Namespace $pod | dig "spec" "containers" list }}
{{- range .env }}{{ $_ := set $keys .name (dig "valueFrom" "secretKeyRef" "key" "" .) }}{{ end }}
{{- end }}
{{- $its := default $first $keys.RAFT_CLUSTER_SECRET }}
{{- $accepts := and (eq $first (default "" $keys.RAFT_CLUSTER_SECOND_SECRET)) (hasKey (default dict $stored) $first) }}
{{- if and (ne $its $first) (not (and $accepts (eq $its $second))) }}
{{- fail (printf `%s uses the secret in the key %q, so it and the restarted pods would reject each other.
Rotate the secret in these steps. After each, wait for the rollout, and then delete the witness's pod if you have one:
  --set %ssecondSecretKey=%s
  --set %[3]ssecretKey=%[4]s,%[3]ssecondSecretKey=%[2]s
  --set %[3]ssecondSecretKey=
To upgrade anyway, add %[5]s` $pod $its (include "raft.prefix" $root) $first (include "raft.force" $root)) }}
{{- end }}
{{- end }}
{{- end }}
