{{- if .Values.backup.drillSchedule }}
{{- if not .Values.backup.to }}
{{- fail "backup.drillSchedule needs backup.to, since a second pod cannot always mount the volume of the backups" }}
{{- end }}
{{- $pod := dict "root" . "name" "drill" "command" (list "raft" "restore" .Values.backup.to "--drill") }}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ include "raft.name" . }}-drill
  labels: {{- include "raft.labels" . | nindent 4 }}
spec:
  schedule: {{ quote .Values.backup.drillSchedule }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 1
      activeDeadlineSeconds: 21600
      template:
        metadata: {{- include "raft.podMetadata" (dict "root" . "labels" (include "raft.labels" . | fromYaml)) | nindent 10 }}
        spec:
          restartPolicy: Never
          {{- include "raft.backupPod" $pod | nindent 10 }}
{{- end }}
