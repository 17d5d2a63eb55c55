{{- if include "raft.isChecked" . }}
{{- with $dropped := include "raft.droppedMembers" . }}
{{- $script := `members=$(raft member list) || { echo "Cannot tell whether these are still members: $*. $0"; exit 1; }
left=
for name; do
  if echo "$members" | grep -q "^$name "; then left="$left $name"; fi
done
[ -z "$left" ] || { echo "Run 'raft member remove$left' in a running pod, and then repeat the upgrade. $0"; exit 1; }` }}
{{- /* Unlike a failed template, a failed hook uses up its revision. */}}
{{- $hint := printf "To upgrade anyway, add --set %sforceRevision=%d" (include "raft.prefix" $) (add1 $.Release.Revision) }}
{{- $command := concat (list "sh" "-c" $script $hint) (splitList " " $dropped) }}
# The pod of a removed member is not ready, but neither is that of a member that is down. Only the cluster can tell.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "raft.name" $ }}-members-removed
  labels: {{- include "raft.labels" $ | nindent 4 }}
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 0
  template:
    metadata: {{- include "raft.podMetadata" (dict "root" $ "labels" (include "raft.labels" $ | fromYaml)) | nindent 6 }}
    spec:
      restartPolicy: Never
      {{- include "raft.clientPod" (dict "root" $ "name" "check" "command" $command) | nindent 6 }}
{{- end }}
{{- end }}
