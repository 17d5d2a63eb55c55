{{/* Takes the root, or its copy for the witness, which also has the key "witness". */}}
{{- define "raft.nodeEnv" -}}
- name: RAFT_NAME
  {{- with .witness }}
  value: witness
- { name: RAFT_WITNESS, value: "true" }
- { name: RAFT_WITNESS_LOG, value: {{ quote .log }} }
- { name: RAFT_WITNESS_ABANDON_AFTER, value: {{ quote .abandonAfter }} }
  {{- else }}
  valueFrom: { fieldRef: { fieldPath: metadata.name } }
  {{- end }}
{{ include "raft.secretEnv" . }}
{{ include "raft.env" . }}
{{- end }}

{{/* Takes the same. */}}
{{- define "raft.nodePod" -}}
{{- include "raft.pod" . }}
{{- $selector := dict "matchLabels" (include "raft.nodeLabels" . | fromYaml) }}
{{- $apart := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" $selector }}
{{- $spread := default "preferred" .Values.spread }}
{{- if eq $spread "preferred" }}{{ $apart = dict "weight" 100 "podAffinityTerm" $apart }}{{ end }}
{{- $kind := printf "%sDuringSchedulingIgnoredDuringExecution" $spread }}
{{- $affinity := deepCopy (default dict .Values.affinity) }}
{{- $terms := append (dig "podAntiAffinity" $kind list $affinity) $apart }}
affinity: {{ mergeOverwrite $affinity (dict "podAntiAffinity" (dict $kind $terms)) | toJson }}
{{- $zones := dict "topologyKey" "topology.kubernetes.io/zone" "maxSkew" 1 "whenUnsatisfiable" "ScheduleAnyway" }}
topologySpreadConstraints:
  {{- range default (list $zones) .Values.topologySpreadConstraints }}
  - {{ set (deepCopy .) "labelSelector" (default $selector .labelSelector) | toJson }}
  {{- end }}
{{- if and (.Values.restore).from (not .Values.maintenance) }}
{{ include "raft.restoreContainers" . }}
{{- end }}
containers:
  - name: raft
    image: {{ include "raft.image" . }}
    {{- include "raft.container" . | nindent 4 }}
    envFrom: [{ configMapRef: { name: {{ include "raft.name" . | quote }} } }]
    env: {{- include "raft.nodeEnv" . | nindent 6 }}
    ports:
      - { name: redis, containerPort: 7001 }
      - { name: http, containerPort: 9001 }
      - { name: peer, containerPort: 17001 }
      - { name: sentinel, containerPort: 27001 }
    resources: {{ include "raft.resources" . }}
    {{- if .Values.maintenance }}
    command: {{ include "raft.idle" . }}
    {{- else }}
    command: [raft, serve]
    # A node answers when it has a cluster and has loaded its data. A restart cannot help one that waits for the others,
    # so there is no time limit. From then on, /livez does not depend on other nodes.
    startupProbe: { httpGet: { path: /livez, port: http }, periodSeconds: 2, failureThreshold: 2147483647 }
    livenessProbe: { httpGet: { path: /livez, port: http }, periodSeconds: 10, timeoutSeconds: 5, failureThreshold: 6 }
    readinessProbe: { httpGet: { path: /readyz, port: http }, periodSeconds: 2, timeoutSeconds: 2, failureThreshold: 2 }
    {{- end }}
    volumeMounts:
      - { name: data, mountPath: /data }
      {{- include "raft.mounts" . | nindent 6 }}
volumes: {{- include "raft.volumes" . | nindent 2 }}
{{- end }}

{{- include "raft.checkValues" . }}
{{- $name := include "raft.name" . }}
{{- include "raft.checkRestore" . }}
{{- $domain := default (printf "%s-nodes.%s.svc.%s" $name .Release.Namespace .Values.clusterDomain) .Values.memberDomain }}
{{- $members := list }}
{{- range until (int .Values.replicas) }}
{{- $members = append $members (printf "%s-%d.%s" $name . $domain) }}
{{- end }}
{{- if (.Values.witness).enabled }}
{{- /* The name of its pod could be too long for a member. */}}
{{- $members = append $members (printf "witness=%s-witness-0.%s" $name $domain) }}
{{- end }}
{{- $remote := include "raft.list" .Values.remoteMembers | fromJsonArray }}
{{- range $remote }}
{{- if regexMatch (printf `^%s-\d+($|[.=])` $name) . }}
{{- fail (printf "the remote member %s is named like a pod of this release: give each site its own release name" .) }}
{{- end }}
{{- end }}
{{- if and .Values.standby (not (and $remote .Values.existingSecret)) }}
{{- fail (printf "a standby site needs %sremoteMembers, and the first site's secret and password in %[1]sexistingSecret" (include "raft.prefix" .)) }}
{{- end }}
{{- $spec := include "raft.nodePod" . }}
{{- $metadata := include "raft.podMetadata" (dict "root" . "labels" (include "raft.nodeLabels" . | fromYaml)) | fromYaml }}
{{- /* It ignores comments and layout, since a change of the annotation restarts the pods. */}}
{{- $checksum := list $metadata (fromYaml $spec) | toJson | sha256sum }}
{{- $_ := set $metadata.annotations "raft/checksum" $checksum }}
{{- include "raft.checkUpgrade" (dict "root" . "checksum" $checksum) }}
# A node needs these only when it starts, so a change restarts no pod.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ quote $name }}
  labels: {{- include "raft.labels" . | nindent 4 }}
data:
  RAFT_CLUSTER_MEMBERS: {{ concat $members $remote | join "," | quote }}
  {{- if .Values.standby }}
  RAFT_STANDBY: "true"
  {{- end }}
  RAFT_CLUSTER_ID: {{ quote .Values.clusterId }}
  # These accept IPv4 and IPv6.
  RAFT_CLIENT_LISTEN: "[::]:7001"
  RAFT_PEER_LISTEN: "[::]:17001"
  RAFT_HTTP_LISTEN: "[::]:9001"
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ quote $name }}
  labels: {{- include "raft.labels" . | nindent 4 }}
  annotations:
    # Where the release keeps this cluster's values. It tells a renamed cluster from a second one.
    raft/values: {{ print "." (include "raft.prefix" .) | quote }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ $name }}-nodes
  # No node is ready without the others.
  podManagementPolicy: Parallel
  minReadySeconds: 5
  selector:
    matchLabels: {{- include "raft.nodeLabels" . | nindent 6 }}
  template:
    metadata: {{ toJson $metadata }}
    spec: {{- $spec | nindent 6 }}
  volumeClaimTemplates: {{- include "raft.dataClaim" .Values.storage | nindent 4 }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ quote $name }}
  labels: {{- include "raft.labels" . | nindent 4 }}
spec:
  {{- if (.Values.witness).enabled }}
  # All but one. Kubernetes supports maxUnavailable only for the pods of one controller.
  minAvailable: {{ .Values.replicas }}
  selector:
    matchLabels: {{- include "raft.labels" . | nindent 6 }}
    matchExpressions: [{ key: app.kubernetes.io/component, operator: In, values: [node, witness] }]
  {{- else }}
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "raft.nodeLabels" . | nindent 6 }}
  {{- end }}
