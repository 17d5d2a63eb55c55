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
  secret: {{ $kept.secret | default (randAlphaNum 48 | b64enc) | quote }}
  password: {{ $kept.password | default (randAlphaNum 32 | b64enc) | quote }}
{{- end }}
