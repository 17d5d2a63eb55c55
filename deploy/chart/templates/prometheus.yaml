{{- if .Values.prometheus.enabled }}
{{- $labels := merge (include "raft.labels" . | fromYaml) .Values.prometheus.labels }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "raft.name" . }}
  labels: {{ toJson $labels }}
spec:
  selector:
    matchLabels: {{- include "raft.nodeLabels" . | nindent 6 }}
  podMetricsEndpoints:
    - port: http
      # The alerts and the dashboard look for this job.
      relabelings: [{ action: replace, targetLabel: job, replacement: raft }]
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "raft.name" . }}
  labels: {{ toJson $labels }}
spec: {{- .Files.Get "alerts.yaml" | nindent 2 }}
{{- end }}
