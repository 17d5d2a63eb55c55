{{- if .Values.prometheus.enabled }}
{{- $name := include "raft.name" . }}
{{- $labels := merge (include "raft.labels" . | fromYaml) (include "raft.texts" .Values.prometheus.labels | fromJson) }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ quote $name }}
  labels: {{ toJson $labels }}
spec:
  selector:
    matchLabels: {{- include "raft.labels" . | nindent 6 }}
  # The alerts and the dashboard look for these labels.
  podMetricsEndpoints:
    {{- range $port, $job := dict "archive" "raft-archive" "http" "raft" }}
    - port: {{ $port }}
      relabelings:
        - { action: replace, targetLabel: job, replacement: {{ $job }} }
        - { action: replace, targetLabel: namespace, replacement: {{ quote $.Release.Namespace }} }
        - { action: replace, targetLabel: release, replacement: {{ quote $name }} }
        - { action: replace, sourceLabels: [namespace, __meta_kubernetes_pod_name], separator: /, targetLabel: instance }
    {{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ quote $name }}
  labels: {{ toJson $labels }}
{{- /* Each rule sees only this cluster, or another one would hide its absence and repeat its alerts. */}}
{{- $own := printf "${1}{namespace=%q,release=%q}" .Release.Namespace $name }}
{{- $jobs := printf "namespace=%q,job_name=~\"%s-backup-.*\"" .Release.Namespace $name }}
{{- $alerts := .Files.Get "alerts.yaml" | fromYaml }}
{{- range $group := $alerts.groups }}
{{- $rules := list }}
{{- range $group.rules }}
{{- if not (contains "node_systemd_" .expr) }}
{{- $expr := regexReplaceAll `\b(up|(raft|etcd|redis|process)_\w+)\b` .expr $own | replace "}{" "," }}
{{- $expr = regexReplaceAll `job_name=~"[^"]*"` $expr $jobs }}
{{- $scope := dict "namespace" $.Release.Namespace "release" $name }}
{{- $rules = append $rules (merge (dict "expr" $expr "labels" $scope) .) }}
{{- end }}
{{- end }}
{{- $_ := set $group "rules" $rules }}
{{- end }}
spec: {{- toYaml $alerts | nindent 2 }}
{{- end }}
