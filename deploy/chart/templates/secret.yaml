{{- if not .Values.existingSecret }}
{{- $kept := (lookup "v1" "Secret" .Release.Namespace (include "raft.name" .)).data | default dict }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "raft.name" . | quote }}
  labels: {{- include "raft.labels" . | nindent 4 }}
  annotations:
    # It stays as the volumes do.
    helm.sh/resource-policy: keep
data:
  {{- $first := include "raft.secretKey" . }}
  {{- range list $first (include "raft.secondSecretKey" .) | compact | uniq }}
  {{- /* The default second key exists only if the user has added it. */}}
  {{- if or (eq . $first) (ne . "second_secret") (hasKey $kept .) }}
  {{ quote . }}: {{ get $kept . | default (randAlphaNum 48 | b64enc) | quote }}
  {{- end }}
  {{- end }}
  password: {{ $kept.password | default (randAlphaNum 32 | b64enc) | quote }}
{{- end }}
