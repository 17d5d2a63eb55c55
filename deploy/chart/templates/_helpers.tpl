{{/* After `helm upgrade --reuse-values`, values that the earlier chart lacked are missing. */}}

{{/* A node's name, which is this and its number, has at most 32 characters. */}}
{{- define "raft.name" -}}
{{- $name := default .Release.Name .Values.fullnameOverride }}
{{- if gt (len $name) 29 }}{{ fail (printf "the name %s has more than 29 characters: set a shorter fullnameOverride" $name) }}{{ end }}
{{- $name }}
{{- end }}

{{/* A value as text. `toString` would write a large number with an exponent. */}}
{{- define "raft.text" -}}
{{ kindIs "string" . | ternary . (toJson .) }}
{{- end }}

{{/* A map as JSON, with its values as text, which Kubernetes requires of labels and annotations. */}}
{{- define "raft.texts" -}}
{{- $texts := dict }}
{{- range $key, $value := . }}
{{- if not (kindIs "invalid" $value) }}{{ $_ := set $texts $key (include "raft.text" $value) }}{{ end }}
{{- end }}
{{- toJson $texts }}
{{- end }}

{{/* The instance is not the release, which may include this chart twice. */}}
{{- define "raft.labels" -}}
app.kubernetes.io/name: raft
app.kubernetes.io/instance: {{ include "raft.name" . | quote }}
{{- end }}

{{- define "raft.nodeLabels" -}}
{{ include "raft.labels" . }}
app.kubernetes.io/component: node
{{- end }}

{{- define "raft.witnessLabels" -}}
{{ include "raft.labels" . }}
app.kubernetes.io/component: witness
{{- end }}

{{/* Takes the root, and the chart's own labels of the pod. */}}
{{- define "raft.podMetadata" -}}
{{- $labels := include "raft.texts" .root.Values.podLabels | fromJson }}
{{- range $key, $_ := include "raft.nodeLabels" .root | fromYaml }}
{{- if hasKey $labels $key }}{{ fail (printf "remove %s from podLabels: the chart selects its pods by that label" $key) }}{{ end }}
{{- end -}}
labels: {{ merge $labels .labels | toJson }}
annotations: {{ include "raft.texts" .root.Values.podAnnotations }}
{{- end }}

{{- define "raft.serviceAccount" -}}
{{- with .Values.serviceAccount }}{{ if .name }}{{ .name }}{{ else if .create }}{{ include "raft.name" $ }}{{ end }}{{ end }}
{{- end }}

{{/* Takes a list, or a text with commas, and prints a list as JSON. */}}
{{- define "raft.list" -}}
{{- if kindIs "string" . }}{{ regexFindAll `[^\s,]+` . -1 | default list | toJson }}
{{- else if kindIs "map" . }}{{ list . | compact | toJson }}
{{- else }}{{ default list . | toJson }}{{ end }}
{{- end }}

{{/* The pods' settings that nodes and backups share. */}}
{{- define "raft.pod" -}}
automountServiceAccountToken: {{ default false (.Values.serviceAccount).automount }}
{{- with include "raft.serviceAccount" . }}
serviceAccountName: {{ quote . }}
{{- end }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ quote . }}
{{- end }}
enableServiceLinks: false
{{- $secrets := list }}
{{- range include "raft.list" .Values.image.pullSecrets | fromJsonArray }}
{{- $secrets = append $secrets (kindIs "map" . | ternary . (dict "name" (include "raft.text" .))) }}
{{- end }}
imagePullSecrets: {{ toJson $secrets }}
nodeSelector: {{ include "raft.texts" .Values.nodeSelector }}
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

{{/* The settings that all containers share. */}}
{{- define "raft.container" -}}
{{- with .Values.image.pullPolicy -}}
imagePullPolicy: {{ . }}
{{ end -}}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
{{- end }}

{{- define "raft.image" -}}
{{ printf "%s:%s" .Values.image.repository (default .Chart.AppVersion .Values.image.tag | include "raft.text") | quote }}
{{- end }}

{{- define "raft.secret" -}}
{{ default (include "raft.name" .) .Values.existingSecret }}
{{- end }}

{{/* The variables that nodes and backups share. */}}
{{- define "raft.env" -}}
- name: RAFT_CLIENT_PASSWORD
  valueFrom: { secretKeyRef: { name: {{ include "raft.secret" . | toYaml }}, key: password } }
{{- range $name, $value := .Values.settings }}
- name: {{ toYaml $name }}
  value: {{ include "raft.text" $value | quote }}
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

{{/* Takes the root, and resources as JSON. rclone is one static program, so it runs in our image, too. */}}
{{- define "raft.rcloneContainer" -}}
- name: rclone
  image: {{ quote .root.Values.backup.rcloneImage }}
  {{- include "raft.container" .root | nindent 2 }}
  command: [cp, /usr/local/bin/rclone, /etc/ssl/certs/ca-certificates.crt, /tmp]
  resources: {{ .resources }}
  volumeMounts: [{ name: tmp, mountPath: /tmp }]
{{- end }}

{{- define "raft.rcloneEnv" -}}
- { name: HOME, value: /tmp }
- { name: PATH, value: "/usr/bin:/tmp" }
- { name: SSL_CERT_FILE, value: /tmp/ca-certificates.crt }
{{- end }}

{{/* The pod of a command that works on backups. Takes what raft.clientPod does, and the claim that is used without a bucket. */}}
{{- define "raft.backupPod" -}}
{{- include "raft.clientPod" (set . "backup" .root.Values.backup) }}
{{- end }}

{{/*
The pod of a subcommand. Takes the root, a name and the command. It names the same resources as a node, so that one
quota admits both.
*/}}
{{- define "raft.clientPod" -}}
{{- $backup := default dict .backup }}
{{- $hasVolume := and $backup (not $backup.to) }}
{{- $small := dict "requests" (dict "cpu" "50m" "memory" "64Mi") }}
{{- $resources := mergeOverwrite (include "raft.resources" .root | fromJson) $small (default dict .root.Values.backup.resources) }}
{{- include "raft.pod" .root }}
{{- with .root.Values.affinity }}
affinity: {{ toJson . }}
{{- end }}
{{- if $backup.to }}
initContainers: {{- include "raft.rcloneContainer" (dict "root" .root "resources" (toJson $resources)) | nindent 2 }}
{{- end }}
containers:
  - name: {{ .name }}
    image: {{ include "raft.image" .root }}
    {{- include "raft.container" .root | nindent 4 }}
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
      {{- if $backup }}
      - { name: BACKUP_TO, value: {{ default "/backups" $backup.to | quote }} }
      - { name: BACKUP_KEEP, value: {{ quote $backup.keep }} }
      {{- end }}
      {{- if $backup.to }}
      {{- include "raft.rcloneEnv" . | nindent 6 }}
      {{- end }}
      {{- include "raft.env" .root | nindent 6 }}
    volumeMounts:
      {{- include "raft.mounts" .root | nindent 6 }}
      {{- if $hasVolume }}
      - { name: backups, mountPath: /backups }
      {{- end }}
volumes:
  {{- include "raft.volumes" .root | nindent 2 }}
  {{- if $hasVolume }}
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

{{/* Takes the size and the class. */}}
{{- define "raft.dataClaim" -}}
- metadata: { name: data }
  spec:
    accessModes: [ReadWriteOnce]
    {{- with .class }}
    storageClassName: {{ quote . }}
    {{- end }}
    resources: { requests: { storage: {{ quote .size }} } }
{{- end }}

{{- define "raft.idle" -}}
[sh, -c, "trap 'exit 0' TERM; sleep 2147483647 & wait"]
{{- end }}
