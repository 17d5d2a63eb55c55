{{- $account := default dict .Values.serviceAccount }}
{{- if $account.create }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "raft.serviceAccount" . | quote }}
  labels: {{- include "raft.labels" . | nindent 4 }}
  annotations: {{ include "raft.texts" $account.annotations }}
{{- else if $account.annotations }}
{{- fail "serviceAccount.annotations has no effect without serviceAccount.create=true" }}
{{- end }}
