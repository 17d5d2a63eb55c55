{{- if .Values.backup.schedule }}
{{- $name := include "raft.name" . }}
{{- $backup := .Values.backup }}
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
        metadata:
          labels: {{- include "raft.labels" . | nindent 12 }}
        spec:
          {{- include "raft.pod" . | nindent 10 }}
          restartPolicy: Never
          {{- if $backup.to }}
          # rclone is one static program, so it runs in our image, too.
          initContainers:
            - name: rclone
              image: {{ quote $backup.rcloneImage }}
              {{- include "raft.confined" . | nindent 14 }}
              command: [cp, /usr/local/bin/rclone, /etc/ssl/certs/ca-certificates.crt, /tmp]
              volumeMounts: [{ name: tmp, mountPath: /tmp }]
          {{- end }}
          containers:
            - name: backup
              image: {{ include "raft.image" . }}
              {{- include "raft.confined" . | nindent 14 }}
              command: [raft-backup]
              {{- with $backup.envSecret }}
              envFrom: [{ secretRef: { name: {{ quote . }} } }]
              {{- end }}
              env:
                - { name: RAFT_AT, value: "{{ $name }}:6379" }
                - { name: BACKUP_TO, value: {{ default "/backups" $backup.to | quote }} }
                - { name: BACKUP_KEEP, value: {{ quote $backup.keep }} }
                {{- if $backup.to }}
                - { name: PATH, value: "/usr/bin:/tmp" }
                - { name: SSL_CERT_FILE, value: /tmp/ca-certificates.crt }
                {{- end }}
                {{- include "raft.env" . | nindent 16 }}
              volumeMounts:
                {{- include "raft.mounts" . | nindent 16 }}
                {{- if not $backup.to }}
                - { name: backups, mountPath: /backups }
                {{- end }}
          volumes:
            {{- include "raft.volumes" . | nindent 12 }}
            {{- if not $backup.to }}
            - { name: backups, persistentVolumeClaim: { claimName: {{ $name }}-backups } }
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ $name }}-backups
  labels: {{- include "raft.labels" . | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
spec:
  accessModes: [ReadWriteOnce]
  {{- with .Values.storage.class }}
  storageClassName: {{ quote . }}
  {{- end }}
  resources: { requests: { storage: {{ quote $backup.size }} } }
            {{- end }}
{{- end }}
