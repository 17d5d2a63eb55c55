{{- if .Values.backup.schedule }}
{{- $name := include "raft.name" . }}
{{- $backup := .Values.backup }}
{{- $pod := dict "root" . "name" "backup" "command" (list "raft-backup") "claim" (printf "%s-backups" $name) }}
{{- $metadata := include "raft.podMetadata" (dict "root" . "labels" (include "raft.labels" . | fromYaml)) }}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ $name }}-backup
  labels: {{- include "raft.labels" . | nindent 4 }}
spec:
  schedule: {{ quote $backup.schedule }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 3
      activeDeadlineSeconds: 21600
      template:
        metadata: {{- $metadata | nindent 10 }}
        spec:
          restartPolicy: Never
          {{- include "raft.backupPod" $pod | nindent 10 }}
{{- if not $backup.to }}
---
{{ include "raft.backupClaim" $pod }}
---
{{- $command := ternary (include "raft.idle" .) "[test, -w, /backups]" .Values.maintenance }}
{{- $spec := include "raft.backupPod" (set $pod "command" (fromYamlArray $command)) }}
{{- $template := $spec }}
{{- if or .Values.podLabels .Values.podAnnotations }}{{ $template = print $metadata $spec }}{{ end }}
# Many storage classes bind a claim only when a pod mounts it, and `helm --wait` waits for that. During
# maintenance, the pod stays, so that backups can be copied out.
apiVersion: batch/v1
kind: Job
metadata:
  # The pod of a job cannot be changed.
  name: {{ $name }}-backups-{{ sha256sum $template | trunc 8 }}
  labels: {{- include "raft.labels" . | nindent 4 }}
spec:
  template:
    metadata: {{- $metadata | nindent 6 }}
    spec:
      restartPolicy: Never
      {{- $spec | nindent 6 }}
{{- end }}
{{- end }}
