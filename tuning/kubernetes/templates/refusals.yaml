{{- /*
Creates nothing. Refuses values that do not fit the objects in the namespace, where the upgrade check
would not notice or does not run. Without access to the cluster, lookup finds nothing to object to.
*/}}
{{- $name := include "mayfly.name" . }}
{{- $namespace := .Release.Namespace }}
{{- $set := lookup "apps/v1" "StatefulSet" $namespace $name }}
{{- $move := "back up the data, uninstall the release, and install it again with restore.file" }}

{{- /* The upgrade check also refuses an older cluster whose tag does not show its version. */}}
{{- $older := "v?0\\.[1-7]\\.[^:/]*$" }}
{{- $tag := .Values.image.tag | default .Chart.AppVersion }}
{{- $ways := printf "First upgrade to Mayfly 0.8 (commit 5a253945) by a rolling restart with its chart, and wait until raft_level in INFO raft is 8. Or %s" $move }}
{{- if regexMatch (print "^" $older) $tag }}
  {{- fail (printf "image.tag: this chart does not run %s. %s" $tag $ways) }}
{{- end }}
{{- range (lookup "v1" "Pod" $namespace "").items }}
  {{- $isNode := regexMatch (printf "^(%s|%s[0-9]+)-[0-9]+$" $name (include "mayfly.shardPrefix" $)) .metadata.name }}
  {{- $image := (first .spec.containers).image }}
  {{- if and $isNode (regexMatch (print ":" $older) $image) (not .metadata.deletionTimestamp) }}
    {{- fail (printf "the pod %s runs %s, which is too old for this chart. %s" .metadata.name $image $ways) }}
  {{- end }}
{{- end }}

{{- if and .Release.IsUpgrade (not $set) }}
  {{- range (lookup "apps/v1" "StatefulSet" $namespace "").items }}
    {{- if deepEqual .spec.selector.matchLabels (include "mayfly.selector" $ | fromYaml) }}
      {{- fail (printf "fullnameOverride: renaming %s to %s would replace the cluster with an empty one. Keep the name, or %s" .metadata.name $name $move) }}
    {{- end }}
  {{- end }}
{{- end }}

{{- if dig "status" "readyReplicas" 0 $set }}
  {{- $arguments := (first $set.spec.template.spec.containers).args }}
  {{- if not (has (print "--announce-address=$(POD_NAME)." (include "mayfly.domain" .)) $arguments) }}
    {{- fail (printf "clusterDomain: the running nodes know each other by names in another domain. Keep it, or %s" $move) }}
  {{- end }}
  {{- if and (.Values.restore).file (not (contains "--load=/restore/" (join " " $arguments))) }}
    {{- fail "restore.file: only a new cluster loads a backup. Uninstall the release, and install it again with this value" }}
  {{- end }}
{{- end }}

{{- if and .Release.IsInstall (.Values.restore).file }}
  {{- range until 9 }}
    {{- if lookup "v1" "Pod" $namespace (printf "%s-%d" $name .) }}
      {{- fail (printf "restore.file: the pod %s-%d of the previous cluster is still there, and new pods would join it instead of loading the backup. Wait until it is gone" $name .) }}
    {{- end }}
  {{- end }}
{{- end }}

{{- $shards := int .Values.shards }}
{{- $live := compact (splitList " " (include "mayfly.liveShards" .)) }}
{{- if and $live (not $shards) }}
  {{- fail "shards: a sharded cluster cannot become unsharded. Set shards to 1 or more" }}
{{- end }}
{{- if and $shards $set (not $live) (not .Values.enableSharding) }}
  {{- fail "shards: the running cluster is not sharded. Sharding it cannot be undone, and clients then need cluster mode, get only database 0, and cannot mix hash slots in one command. To proceed, also set enableSharding=true" }}
{{- end }}
{{- if gt $shards 1 }}
  {{- range (lookup "v1" "Pod" $namespace "").items }}
    {{- $shard := dig "metadata" "labels" "mayfly/shard" "" . }}
    {{- $isOwn := hasPrefix (print (include "mayfly.shardPrefix" $) $shard "-") .metadata.name }}
    {{- if and $isOwn (le (int $shard) $shards) (not (has $shard $live)) }}
      {{- fail (printf "shards: the pod %s of a deleted shard is still there, and new pods would join it. Wait until it is gone" .metadata.name) }}
    {{- end }}
  {{- end }}
{{- end }}

{{- with (.Values.restore).file }}
  {{- if and (contains "{shard}" .) (not $shards) }}
    {{- fail "restore.file: {shard} needs the value shards" }}
  {{- else if and $shards $set (ne (len $live) $shards) }}
    {{- fail "shards: unset restore.file before you change the number of shards" }}
  {{- end }}
{{- end }}

{{- /* A Secret that does not exist yet may be about to be created, by cert-manager for example. */}}
{{- with .Values.auth.existingSecret }}
  {{- $data := (lookup "v1" "Secret" $namespace .).data }}
  {{- range list "users.conf" "cluster-secret" "http-password" }}
    {{- if and $data (not (hasKey $data .)) (not (hasKey $.Values.config (print . "-file"))) }}
      {{- fail (printf "auth.existingSecret: add the key %s to the Secret %s" . $.Values.auth.existingSecret) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- with .Values.tls.existingSecret }}
  {{- $data := (lookup "v1" "Secret" $namespace .).data }}
  {{- if and $data (not (get $data "ca.crt")) (not $.Values.tls.withoutCA) (not (hasKey $.Values.config "tls-ca-cert-file")) }}
    {{- fail (printf "tls.existingSecret: the Secret %s has no ca.crt. Add it, or set tls.withoutCA=true if clients need no certificates" .) }}
  {{- end }}
{{- end }}
