{{/*
What the nodes' pods and the pods of the hooks have in common.

`helm upgrade --reuse-values` takes its defaults from the previous chart, so all templates must cope
without the values that 0.1.0 lacks: restore, upgradeCheck, auth.clusterSecret, tls.withoutCA,
backup, shards, enableSharding and rebalance.
*/}}
{{- define "mayfly.pod" -}}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext: {{- toYaml .Values.podSecurityContext | nindent 2 }}
{{- range $name, $value := pick .Values "imagePullSecrets" "nodeSelector" "tolerations" "priorityClassName" }}
{{- if $value }}
{{ $name }}: {{ toJson $value }}
{{- end }}
{{- end }}
{{- end }}

{{/* Ends inside the list of mounts, so that a template can append its own. */}}
{{- define "mayfly.image" -}}
image: "{{ required "image.repository: build tuning/container/Containerfile, push it, and name it here" .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext: {{- toYaml .Values.securityContext | nindent 2 }}
terminationMessagePolicy: FallbackToLogsOnError
volumeMounts:
  - {name: {{ .configVolume | default "config" }}, mountPath: /etc/mayfly/config, readOnly: true}
  - {name: auth, mountPath: /etc/mayfly/auth, readOnly: true}
  {{- if .Values.tls.existingSecret }}
  - {name: tls, mountPath: /etc/mayfly/tls, readOnly: true}
  {{- end }}
{{- end }}

{{/*
Ends inside the list of arguments, so that a template can append its own. A setting that an older
image lacks belongs here: during an upgrade, old pods that restart read the new ConfigMap.
*/}}
{{- define "mayfly.container" -}}
{{ include "mayfly.image" . }}
  {{- if (.Values.restore).file }}
  - {name: restore, mountPath: /restore, readOnly: true}
  {{- else if (.Values.backup).volume }}
  - {name: restore, mountPath: /backups, subPath: {{ include "mayfly.name" . }}, readOnly: true}
  {{- end }}
args:
  - node
  - /etc/mayfly/config/mayfly.conf
  - --name=$(POD_NAME)
  - --announce-address=$(POD_NAME).{{ include "mayfly.domain" . }}
  # Sandboxed runtimes hide the cgroup from which a node would read its limit.
  - --memory-limit=$(MEMORY_LIMIT)
  # After a quick rollout, DNS may have stale answers for all pods. The Service keeps its address.
  - --seeds={{ include "mayfly.serviceAddress" . }}
  {{- with .shard }}
  - --shard={{ . }}
  {{- if not (hasKey ($.Values.config | default dict) "shard-seed-timeout") }}
  # Some networks drop what is sent to an empty Service. initial-shards lists every owner.
  - --shard-seed-timeout=3
  {{- end }}
  {{- end }}
  {{- if (.Values.restore).file }}
  - {{ print "--load=/restore/" .Values.restore.file | replace "{shard}" .shard | quote }}
  {{- else if (.Values.backup).volume }}
  - --load=/backups
  {{- end }}
  {{- if (.Values.backup).volume }}
  # A node must report a failed final backup before the kubelet kills it.
  - --shutdown-backup-timeout={{ include "mayfly.finalBackupSeconds" . }}
  {{- end }}
{{- end }}

{{- define "mayfly.volumes" -}}
- name: config
  configMap: {name: {{ include "mayfly.setName" . }}}
# 288 is mode 0440: the node reads the files as a member of fsGroup.
- name: auth
  secret: {secretName: {{ include "mayfly.secret" . | quote }}, defaultMode: 288}
{{- with .Values.tls.existingSecret }}
- name: tls
  secret: {secretName: {{ quote . }}, defaultMode: 288}
{{- end }}
{{- end }}

{{- define "mayfly.restoreVolume" -}}
{{- $volume := ternary (.Values.backup).volume (.Values.restore).volume (empty (.Values.restore).file) }}
{{- if not $volume }}
{{- fail "restore.file needs restore.volume, the volume that contains it" }}
{{- end }}
{{- merge (dict "name" "restore") $volume | toJson }}
{{- end }}
