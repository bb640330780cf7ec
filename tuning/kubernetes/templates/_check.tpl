{{- define "mayfly.hook" -}}
helm.sh/hook: pre-upgrade,pre-rollback
helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
{{- end }}

{{/*
The upgrade check: a dry run of each shard's first pod as it would be after the upgrade. Hooks run
before the ConfigMaps and the chart's Secret change, so a temporary Secret holds their new contents.

Takes a list: the context, and the credentials, which are empty if they are in the user's Secret.
*/}}
{{- define "mayfly.check" -}}
{{- $credentials := last . }}
{{- with first . }}
{{- $name := print (include "mayfly.name" .) "-check" }}
{{- /* Looking up the names of new shards would leave negative answers in the DNS cache. */}}
{{- $live := splitList " " (include "mayfly.liveShards" .) }}
{{- $knowsLive := and .Release.IsUpgrade (lookup "apps/v1" "StatefulSet" .Release.Namespace "") }}
{{- $context := pick . "Values" "Release" "Chart" }}
{{- $checks := list }}
{{- $files := dict }}
{{- range $position, $shard := splitList " " (include "mayfly.shards" .) }}
  {{- $exists := or (not $knowsLive) (has $shard $live) }}
  {{- if or $exists (eq $position 0) }}
    {{- $suffix := ternary "" (print "-" $shard) (eq $position 0) }}
    {{- $check := merge (dict "shard" (ternary $shard "" $exists) "suffix" $suffix "configVolume" (print "config" $suffix)) $context }}
    {{- $checks = append $checks $check }}
    {{- $files = set $files (print "mayfly" $suffix ".conf") (include "mayfly.file" $check | b64enc) }}
  {{- end }}
{{- end -}}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  {{- include "mayfly.metadata" . | nindent 2 }}
  annotations:
    {{- include "mayfly.hook" . | nindent 4 }}
    helm.sh/hook-weight: "-1"
type: Opaque
data: {{- merge $files $credentials | toYaml | nindent 2 }}
---
apiVersion: v1
kind: Pod
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- merge (include "mayfly.checkLabels" . | fromYaml) .Values.podLabels | toYaml | nindent 4 }}
  annotations:
    {{- include "mayfly.hook" . | nindent 4 }}
    helm.sh/hook-output-log-policy: hook-failed
spec:
  {{- include "mayfly.pod" . | nindent 2 }}
  restartPolicy: Never
  # Fails the check if the image cannot be pulled.
  activeDeadlineSeconds: 240
  terminationGracePeriodSeconds: 1
  containers:
    {{- range $checks }}
    - name: check{{ .suffix }}
      {{- include "mayfly.container" . | nindent 6 }}
        - --dry-run
      env:
        - name: POD_NAME
          value: {{ include "mayfly.setName" . }}-0
        - name: MEMORY_LIMIT
          valueFrom:
            resourceFieldRef: {resource: limits.memory, divisor: "1"}
      resources:
        requests: {cpu: 10m, memory: 32Mi}
        limits: {{- toYaml .Values.resources.limits | nindent 10 }}
    {{- end }}
  # The Secrets are optional, so that a missing one fails at once with the name of a file.
  volumes:
    {{- range $checks }}
    - name: {{ .configVolume }}
      secret:
        secretName: {{ $name }}
        defaultMode: 288
        {{- if .suffix }}
        items: [{key: mayfly{{ .suffix }}.conf, path: mayfly.conf}]
        {{- end }}
    {{- end }}
    - name: auth
      secret: {secretName: {{ ternary $name (include "mayfly.secret" .) (not (empty $credentials)) | quote }}, defaultMode: 288, optional: true}
    {{- with .Values.tls.existingSecret }}
    - name: tls
      secret: {secretName: {{ quote . }}, defaultMode: 288, optional: true}
    {{- end }}
    {{- if or (.Values.restore).file (.Values.backup).volume }}
    - {{ include "mayfly.restoreVolume" . }}
    {{- end }}
{{- end }}
{{- end }}
