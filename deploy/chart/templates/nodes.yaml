{{- $name := include "raft.name" . }}
{{- $members := list }}
{{- range until (int .Values.replicas) }}
{{- $members = append $members (printf "%s-%d.%s-nodes.%s.svc.%s" $name . $name $.Release.Namespace $.Values.clusterDomain) }}
{{- end }}
# A node needs these only when it starts, so a change restarts no pod.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  labels: {{- include "raft.labels" . | nindent 4 }}
data:
  RAFT_CLUSTER_MEMBERS: {{ join "," $members | quote }}
  RAFT_CLUSTER_ID: {{ quote .Values.clusterId }}
  # These accept IPv4 and IPv6.
  RAFT_CLIENT_LISTEN: "[::]:7001"
  RAFT_PEER_LISTEN: "[::]:17001"
  RAFT_HTTP_LISTEN: "[::]:9001"
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "raft.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ $name }}-nodes
  # No node is ready without the others.
  podManagementPolicy: Parallel
  minReadySeconds: 5
  selector:
    matchLabels: {{- include "raft.nodeLabels" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "raft.nodeLabels" . | nindent 8 }}
    spec:
      {{- include "raft.pod" . | nindent 6 }}
      {{- $apart := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" (include "raft.nodeLabels" . | fromYaml)) }}
      affinity:
        podAntiAffinity:
          {{- if eq .Values.spread "required" }}
          requiredDuringSchedulingIgnoredDuringExecution: [{{ toJson $apart }}]
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution: [{ weight: 100, podAffinityTerm: {{ toJson $apart }} }]
          {{- end }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: {{ toJson $apart.labelSelector }}
      containers:
        - name: raft
          image: {{ include "raft.image" . }}
          {{- include "raft.confined" . | nindent 10 }}
          envFrom: [{ configMapRef: { name: {{ $name }} } }]
          env:
            - name: RAFT_NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: RAFT_CLUSTER_SECRET
              valueFrom: { secretKeyRef: { name: {{ include "raft.secret" . }}, key: secret } }
            {{- include "raft.env" . | nindent 12 }}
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
          # A node answers when it has a cluster and has loaded its data: an hour is allowed for that.
          startupProbe: { httpGet: { path: /livez, port: http }, periodSeconds: 2, failureThreshold: 1800 }
          livenessProbe: { httpGet: { path: /livez, port: http }, periodSeconds: 10, timeoutSeconds: 5, failureThreshold: 6 }
          readinessProbe: { httpGet: { path: /readyz, port: http }, periodSeconds: 2, timeoutSeconds: 2, failureThreshold: 2 }
          {{- end }}
          volumeMounts:
            - { name: data, mountPath: /data }
            {{- include "raft.mounts" . | nindent 12 }}
      volumes: {{- include "raft.volumes" . | nindent 8 }}
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.class }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources: { requests: { storage: {{ quote .Values.storage.size }} } }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  labels: {{- include "raft.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "raft.nodeLabels" . | nindent 6 }}
