{{- if (.Values.archive).enabled }}
{{- $name := printf "%s-archive" (include "raft.name" .) }}
{{- $labels := set (include "raft.labels" . | fromYaml) "app.kubernetes.io/component" "archive" }}
{{- $command := list "raft" "archive" (default "/backups" .Values.backup.to) "--metrics" "[::]:9001" }}
{{- $command = concat $command (default list .Values.archive.options) }}
{{- $pod := dict "root" . "name" "archive" "command" $command "claim" $name "port" 9001 }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  labels: {{- include "raft.labels" . | nindent 4 }}
spec:
  # An archive has one writer.
  replicas: 1
  strategy: { type: Recreate }
  selector:
    matchLabels: {{ toJson $labels }}
  template:
    metadata: {{- include "raft.podMetadata" (dict "root" . "labels" $labels) | nindent 6 }}
    spec: {{- include "raft.backupPod" $pod | nindent 6 }}
{{- if not .Values.backup.to }}
---
{{ include "raft.backupClaim" $pod }}
{{- end }}
{{- end }}
