{{/* Prints the command of the init container as JSON, if there is one. `--once` makes it safe to run at every start. */}}
{{- define "raft.restoreCommand" -}}
{{- $restore := default dict .Values.restore }}
{{- if $restore.from }}
{{- $command := list "raft" "restore" $restore.from "--once" }}
{{- with $restore.until }}{{ $command = append $command (print "--until=" (include "raft.text" .)) }}{{ end }}
{{- with $restore.replaces }}{{ $command = append $command (print "--replaces=" .) }}{{ end }}
{{- if $restore.withUsers }}{{ $command = append $command "--with-users" }}{{ end }}
{{- toJson $command }}
{{- end }}
{{- end }}

{{/* Takes the root, or its copy for the witness, which does not read the source. */}}
{{- define "raft.restoreContainers" -}}
{{- $needsRclone := and (not .witness) (not (hasPrefix "/" .Values.restore.from)) -}}
initContainers:
  {{- if $needsRclone }}
  {{- include "raft.rcloneContainer" (dict "root" . "resources" (include "raft.resources" .)) | nindent 2 }}
  {{- end }}
  - name: restore
    image: {{ include "raft.image" . }}
    {{- include "raft.container" . | nindent 4 }}
    command: {{ include "raft.restoreCommand" . }}
    resources: {{ include "raft.resources" . }}
    envFrom:
      - configMapRef: { name: {{ include "raft.name" . | quote }} }
      {{- if and $needsRclone .Values.backup.envSecret }}
      - secretRef: { name: {{ quote .Values.backup.envSecret }} }
      {{- end }}
    env:
      {{- include "raft.nodeEnv" . | nindent 6 }}
      {{- if $needsRclone }}
      {{- include "raft.rcloneEnv" . | nindent 6 }}
      {{- end }}
    volumeMounts:
      - { name: data, mountPath: /data }
      {{- include "raft.mounts" . | nindent 6 }}
{{- end }}

{{/* Prints nothing unless the values ask for a restore that the release does not have yet. */}}
{{- define "raft.isNewRestore" -}}
{{- with $command := include "raft.restoreCommand" . }}
{{- $name := include "raft.name" $ }}
{{- $pod := lookup "v1" "Pod" $.Release.Namespace (print $name "-0") }}
{{- $template := lookup "apps/v1" "StatefulSet" $.Release.Namespace $name | dig "spec" "template" $pod }}
{{- $commands := list }}
{{- range dig "spec" "initContainers" list $template }}{{ $commands = append $commands (toJson .command) }}{{ end }}
{{- if not (has $command $commands) }}true{{ end }}
{{- end }}
{{- end }}

{{/* The pods never replace a cluster that is not named. This tells the user, who would otherwise wait for nothing. */}}
{{- define "raft.checkRestore" -}}
{{- $restore := default dict .Values.restore }}
{{- $prefix := include "raft.prefix" . }}
{{- if and (not $restore.from) (or $restore.until $restore.replaces $restore.withUsers) }}
{{- fail (printf "%srestore.from is empty: also clear restore.until and restore.replaces, and set restore.withUsers=false, so that no later restore uses them" $prefix) }}
{{- else if toString $restore.until | lower | regexMatch `\b(ago|now)\b` }}
{{- fail (printf "each pod would restore another moment: set %srestore.until to an index or a date, such as 2027-01-31T14:05:00Z" $prefix) }}
{{- end }}
{{- $isConfirmed := and $restore.replaces (eq (lower $restore.replaces) (default $restore.replaces .Values.clusterId | lower)) }}
{{- if and (include "raft.isNewRestore" .) (not $isConfirmed) (ne (int .Values.forceRevision) .Release.Revision) }}
{{- $pod := lookup "v1" "Pod" .Release.Namespace (print (include "raft.name" .) "-0") }}
{{- if or .Values.clusterId $pod (include "raft.liveClaim" (dict "root" . "number" 0)) }}
{{- fail (printf `this release already has a cluster, and a restore would replace all its data.
To confirm that, add --set-string %srestore.replaces=%s
The ID is the "cluster" of "raft status -o json". If you cannot find it, or clusterId is outdated, add %s:
the container "restore" leaves the volumes of any other cluster as they are, and logs their ID.`
  $prefix (default "ID" .Values.clusterId) (include "raft.force" .)) }}
{{- end }}
{{- end }}
{{- end }}
