{{- /* Not a sidecar, which would repeat each backup in every pod and affect its readiness. */}}
{{- define "mayfly.backup" -}}
{{- /* Any shard leads to all others, also while the first is down. */}}
{{- $addresses := list (include "mayfly.peers" .) }}
{{- range untilStep 2 (int (add1 (min 3 .Values.shards))) 1 }}
  {{- $addresses = append $addresses (include "mayfly.serviceAddress" (set (pick $ "Values" "Release") "shard" (toString .))) }}
{{- end }}
{{- $labels := set (include "mayfly.backupLabels" . | fromYaml) "mayfly/backup-of" (include "mayfly.name" .) -}}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "mayfly.name" . }}-backup
  {{- include "mayfly.metadata" . | nindent 2 }}
spec:
  replicas: 1
  selector:
    matchLabels: {{- toYaml $labels | nindent 6 }}
  template:
    metadata:
      labels: {{- merge (dict) $labels .Values.podLabels | toYaml | nindent 8 }}
    spec:
      {{- include "mayfly.pod" . | nindent 6 }}
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
      containers:
        - name: backup
          {{- include "mayfly.image" . | nindent 10 }}
            - {name: backups, mountPath: /backups, subPath: {{ include "mayfly.name" . }}}
          args:
            - backup
            - /backups
            - --every={{ .Values.backup.every | default "15m" }}
            - --keep={{ .Values.backup.keep | default 7 | int }}
            - --address={{ join "," $addresses }}
            - --config=/etc/mayfly/config/mayfly.conf
          # If all pods are deleted together, the schedule must see that the nodes are stopping.
          lifecycle:
            preStop:
              sleep: {seconds: {{ add .Values.preStopSeconds 5 }}}
          resources:
            requests: {cpu: 10m, memory: 32Mi}
            limits: {{- toYaml .Values.resources.limits | nindent 14 }}
      volumes: {{- include "mayfly.volumes" . | nindent 8 }}
        - {{ merge (dict "name" "backups") .Values.backup.volume | toJson }}
{{- end }}

{{- if (.Values.backup).volume }}
  {{- if or (hasKey .Values.backup.volume "emptyDir") (hasKey .Values.backup.volume "ephemeral") }}
    {{- fail "backup.volume must be shared by all pods and outlive them, like a ReadWriteMany claim" }}
  {{- end }}
---
{{ include "mayfly.backup" (set (pick . "Values" "Release" "Chart") "shard" (first (splitList " " (include "mayfly.shards" .)))) }}
{{- else if or (.Values.backup).every (.Values.backup).keep }}
  {{- fail "backup.every and backup.keep need backup.volume, the volume to write to" }}
{{- end }}
