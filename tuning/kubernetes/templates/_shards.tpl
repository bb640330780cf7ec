{{/*
The shards are named 1, 2 and so on. Shard 1 has the objects of an unsharded release, which can
therefore become it.

A template that renders one shard's objects gets a context with the additional key `shard`. That is
empty in an unsharded release.
*/}}

{{/* The names of the shards, separated by spaces. Splitting gives one empty name if unsharded. */}}
{{- define "mayfly.shards" -}}
{{- with .Values.shards }}{{ seq (int .) }}{{ end }}
{{- end }}

{{/* Renders a template once for each shard. Takes a list: the template's name, and the context. */}}
{{- define "mayfly.forEachShard" -}}
{{- range splitList " " (include "mayfly.shards" (last .)) }}
---
{{ include (first $) (set (pick (last $) "Values" "Release" "Chart") "shard" .) }}
{{- end }}
{{- end }}

{{/* Leaves room for three digits within the 52 characters of a StatefulSet's name. */}}
{{- define "mayfly.shardPrefix" -}}
{{ include "mayfly.name" . | trunc 43 | trimSuffix "-" }}-shard
{{- end }}

{{/* The name of a shard's StatefulSet, ConfigMap and PodDisruptionBudget. */}}
{{- define "mayfly.setName" -}}
{{- if gt (int .shard) 1 }}{{ include "mayfly.shardPrefix" . }}{{ .shard }}
{{- else }}{{ include "mayfly.name" . }}
{{- end }}
{{- end }}

{{/* The address of the Service that leads to a shard's ready pods. */}}
{{- define "mayfly.serviceAddress" -}}
{{- $domain := print .Release.Namespace ".svc." .Values.clusterDomain }}
{{- if .shard }}{{ include "mayfly.shardPrefix" . }}{{ .shard }}.{{ $domain }}:6379
{{- else }}{{ include "mayfly.name" . }}.{{ $domain }}:{{ .Values.service.port }}
{{- end }}
{{- end }}

{{- define "mayfly.shardSelector" -}}
{{ include "mayfly.selector" . }}
{{- with .shard }}
mayfly/shard: {{ quote . }}
{{- end }}
{{- end }}

{{/*
Helm must not delete a shard's objects, since --no-hooks and a rollback would then delete its data.
resharding.yaml deletes them instead.
*/}}
{{- define "mayfly.shardMetadata" -}}
{{ include "mayfly.metadata" . }}
{{- if gt (int .shard) 1 }}
  mayfly/shard: {{ quote .shard }}
annotations:
  helm.sh/resource-policy: keep
  argocd.argoproj.io/sync-options: Prune=false
{{- end }}
{{- end }}

{{/*
The shards that have objects in the namespace, separated by spaces. Shard 1 has a Service only while
the release is sharded.
*/}}
{{- define "mayfly.liveShards" -}}
{{- $found := list }}
{{- $sets := (lookup "apps/v1" "StatefulSet" .Release.Namespace "").items | default list }}
{{- $services := (lookup "v1" "Service" .Release.Namespace "").items | default list }}
{{- range concat $sets $services }}
  {{- $shard := trimPrefix (include "mayfly.shardPrefix" $) .metadata.name }}
  {{- $isOwn := eq (dig "metadata" "labels" "app.kubernetes.io/instance" "" .) $.Release.Name }}
  {{- if and $isOwn (ne $shard .metadata.name) (regexMatch "^[1-9][0-9]*$" $shard) }}
    {{- $found = append $found $shard }}
  {{- end }}
{{- end }}
{{- uniq $found | join " " }}
{{- end }}

{{/* A shard's settings that depend on the number of shards. Changing them restarts no pod. */}}
{{- define "mayfly.shardConfig" -}}
initial-shards {{ include "mayfly.shards" . | replace " " "," }}
{{- /* A Service has no endpoints until its shard has joined, and DNS may be stale for a pod. */}}
{{- $seeds := list }}
{{- range without (splitList " " (seq (int (min 3 .Values.shards)))) .shard }}
  {{- $other := set (pick $ "Values" "Release") "shard" . }}
  {{- $seeds = concat $seeds (list (include "mayfly.serviceAddress" $other) (include "mayfly.peers" $other)) }}
{{- end }}
{{- with $seeds }}
shard-seeds {{ join "," . }}
{{- end }}
{{- if and (.Values.restore).file (or .Values.restore.slots (contains "{shard}" .Values.restore.file)) }}
{{- if ne (len (.Values.restore.slots | default list)) (int .Values.shards) }}
{{- fail "restore.slots must list the slots that each shard had at the backup, because a shard deletes the keys of all others" }}
{{- end }}
shard-slots {{ index .Values.restore.slots (sub .shard 1) }}
{{- end }}
{{- end }}

{{/* A hook that runs `mayfly shard` at shard 1. The context has the keys name, hook and arguments. */}}
{{- define "mayfly.shardJob" -}}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "mayfly.name" . }}-{{ .name }}
  {{- include "mayfly.metadata" . | nindent 2 }}
  annotations:
    helm.sh/hook: {{ .hook }}
    helm.sh/hook-weight: "1"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  # The command retries by itself.
  backoffLimit: 0
  template:
    metadata:
      labels:
        {{- merge (include "mayfly.checkLabels" . | fromYaml) .Values.podLabels | toYaml | nindent 8 }}
    spec:
      {{- include "mayfly.pod" . | nindent 6 }}
      restartPolicy: Never
      containers:
        - name: {{ .name }}
          {{- include "mayfly.image" . | nindent 10 }}
          args:
            - shard
            {{- range .arguments }}
            - {{ quote . }}
            {{- end }}
            - --yes
            - --address={{ include "mayfly.peers" . }}
            - --config=/etc/mayfly/config/mayfly.conf
          resources:
            requests: {cpu: 10m, memory: 32Mi}
            limits: {{- toYaml .Values.resources.limits | nindent 14 }}
      volumes: {{- include "mayfly.volumes" . | nindent 8 }}
{{- end }}

{{/*
Hooks that delete a shard's objects: Helm deletes an object that has a hook's name, creates the
hook, and deletes that too. So the chart needs no kubectl and no role. The context has the key hook.
*/}}
{{- define "mayfly.shardDeletion" -}}
{{- $labels := dict "app.kubernetes.io/name" "mayfly-deleted" }}
{{- $selector := dict "matchLabels" $labels }}
{{- $pod := dict "securityContext" .Values.podSecurityContext "containers" (list (dict "name" "none" "image" .Values.image.repository "securityContext" .Values.securityContext)) }}
{{- range list
  (dict "apiVersion" "apps/v1" "kind" "StatefulSet" "spec" (dict "replicas" 0 "serviceName" "none" "selector" $selector "template" (dict "metadata" (dict "labels" $labels) "spec" $pod)))
  (dict "apiVersion" "policy/v1" "kind" "PodDisruptionBudget" "spec" (dict "selector" $selector))
  (dict "apiVersion" "v1" "kind" "Service" "spec" (dict "clusterIP" "None"))
  (dict "apiVersion" "v1" "kind" "ConfigMap") }}
---
{{ toYaml . }}
metadata:
  name: {{ include "mayfly.setName" $ }}
  namespace: {{ $.Release.Namespace | quote }}
  annotations:
    helm.sh/hook: {{ $.hook }}
    helm.sh/hook-weight: "2"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
{{- end }}
{{- end }}
