{{/* After `helm upgrade --reuse-values`, values that the earlier chart lacked are missing. */}}

{{/* A node's name, which is this and its number, has at most 32 characters. */}}
{{- define "raft.name" -}}
{{- if gt (len .Release.Name) 29 }}{{ fail "the name of the release must have at most 29 characters" }}{{ end }}
{{- .Release.Name }}
{{- end }}

{{- define "raft.labels" -}}
app.kubernetes.io/name: raft
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "raft.nodeLabels" -}}
{{ include "raft.labels" . }}
app.kubernetes.io/component: node
{{- end }}

{{/* The pods' settings that nodes and backups share. */}}
{{- define "raft.pod" -}}
automountServiceAccountToken: false
enableServiceLinks: false
imagePullSecrets: {{ toJson .Values.image.pullSecrets }}
nodeSelector: {{ toJson .Values.nodeSelector }}
tolerations: {{ toJson .Values.tolerations }}
securityContext:
  runAsNonRoot: true
  {{- if ne (toString .Values.user) "assigned" }}
  {{- $user := default 65532 .Values.user | int64 }}
  runAsUser: {{ $user }}
  runAsGroup: {{ default $user .Values.group | int64 }}
  fsGroup: {{ default $user .Values.group | int64 }}
  {{- end }}
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }
{{- end }}

{{- define "raft.confined" -}}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
{{- end }}

{{- define "raft.image" -}}
{{ printf "%s:%s" .Values.image.repository (default .Chart.AppVersion .Values.image.tag | toString) | quote }}
{{- end }}

{{- define "raft.secret" -}}
{{ default (include "raft.name" .) .Values.existingSecret }}
{{- end }}

{{/* The variables that nodes and backups share. */}}
{{- define "raft.env" -}}
- name: RAFT_CLIENT_PASSWORD
  valueFrom: { secretKeyRef: { name: {{ include "raft.secret" . }}, key: password } }
{{- range $name, $value := .Values.settings }}
- name: {{ $name }}
  value: {{ kindIs "string" $value | ternary $value (toJson $value) | quote }}
{{- end }}
{{- end }}

{{- define "raft.mounts" -}}
- { name: tmp, mountPath: /tmp }
{{- if .Values.filesSecret }}
- { name: files, mountPath: /etc/raft, readOnly: true }
{{- end }}
{{- end }}

{{- define "raft.volumes" -}}
- { name: tmp, emptyDir: {} }
{{- with .Values.filesSecret }}
- { name: files, secret: { secretName: {{ quote . }}, defaultMode: 288 } } # 0440
{{- end }}
{{- end }}

{{/* The resources of a node, as JSON. */}}
{{- define "raft.resources" -}}
{{- $requests := dict "cpu" (toString .Values.cpu) "memory" .Values.memory }}
{{- $own := dict "requests" $requests "limits" (dict "memory" .Values.memory) }}
{{- mergeOverwrite $own (deepCopy (default dict .Values.resources)) | toJson }}
{{- end }}

{{/*
The pod of a command that works on backups. Takes the root, a name, the command, and the claim that
is used without a bucket. It names the same resources as a node, so that one quota admits both.
*/}}
{{- define "raft.backupPod" -}}
{{- $backup := .root.Values.backup }}
{{- $small := dict "requests" (dict "cpu" "50m" "memory" "64Mi") }}
{{- $resources := mergeOverwrite (include "raft.resources" .root | fromJson) $small (default dict $backup.resources) }}
{{- include "raft.pod" .root }}
{{- if $backup.to }}
# rclone is one static program, so it runs in our image, too.
initContainers:
  - name: rclone
    image: {{ quote $backup.rcloneImage }}
    {{- include "raft.confined" . | nindent 4 }}
    command: [cp, /usr/local/bin/rclone, /etc/ssl/certs/ca-certificates.crt, /tmp]
    resources: {{ toJson $resources }}
    volumeMounts: [{ name: tmp, mountPath: /tmp }]
{{- end }}
containers:
  - name: {{ .name }}
    image: {{ include "raft.image" .root }}
    {{- include "raft.confined" . | nindent 4 }}
    command: {{ toJson .command }}
    resources: {{ toJson $resources }}
    {{- with .port }}
    ports: [{ name: archive, containerPort: {{ . }} }]
    {{- end }}
    {{- with $backup.envSecret }}
    envFrom: [{ secretRef: { name: {{ quote . }} } }]
    {{- end }}
    env:
      - { name: RAFT_AT, value: "{{ include "raft.name" .root }}:6379" }
      - { name: BACKUP_TO, value: {{ default "/backups" $backup.to | quote }} }
      - { name: BACKUP_KEEP, value: {{ quote $backup.keep }} }
      {{- if $backup.to }}
      - { name: HOME, value: /tmp }
      - { name: PATH, value: "/usr/bin:/tmp" }
      - { name: SSL_CERT_FILE, value: /tmp/ca-certificates.crt }
      {{- end }}
      {{- include "raft.env" .root | nindent 6 }}
    volumeMounts:
      {{- include "raft.mounts" .root | nindent 6 }}
      {{- if not $backup.to }}
      - { name: backups, mountPath: /backups }
      {{- end }}
volumes:
  {{- include "raft.volumes" .root | nindent 2 }}
  {{- if not $backup.to }}
  - { name: backups, persistentVolumeClaim: { claimName: {{ .claim }} } }
  {{- end }}
{{- end }}

{{/* Takes the root, and the name of the claim. */}}
{{- define "raft.backupClaim" -}}
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ .claim }}
  labels: {{- include "raft.labels" .root | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
spec:
  accessModes: [ReadWriteOnce]
  {{- with .root.Values.storage.class }}
  storageClassName: {{ quote . }}
  {{- end }}
  resources: { requests: { storage: {{ quote .root.Values.backup.size }} } }
{{- end }}

{{- define "raft.idle" -}}
[sh, -c, "trap 'exit 0' TERM; sleep 2147483647 & wait"]
{{- end }}
