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
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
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
