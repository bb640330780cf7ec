{{/* YAML reads yes and no as booleans, and Helm would print large numbers with an exponent. */}}
{{- define "mayfly.value" -}}
{{- if kindIs "bool" . }}{{ ternary "yes" "no" . }}
{{- else if kindIs "string" . }}{{ . | default "\"\"" }}
{{- else }}{{ int64 . }}
{{- end }}
{{- end }}

{{/* The seconds for the final backup: by default half of a node's time to stop, up to 60. */}}
{{- define "mayfly.finalBackupSeconds" -}}
{{- $time := sub .Values.terminationGracePeriodSeconds (add .Values.preStopSeconds 12) -}}
{{- $given := include "mayfly.value" (get (.Values.config | default dict) "shutdown-backup-timeout") -}}
{{- if regexMatch "^[0-9]+[sm]?$" $given -}}
{{- min (sub $time 1) (mul (regexFind "[0-9]+" $given | atoi) (ternary 60 1 (hasSuffix "m" $given))) -}}
{{- else -}}
{{- min 60 (div $time 2) -}}
{{- end -}}
{{- end }}

{{/* All settings except the lists of peers and shards. Changing any of them restarts the pods. */}}
{{- define "mayfly.config" -}}
{{- /* After shutdown-timeout a node needs up to 11 s to transfer leadership and exit. */ -}}
{{- $timeout := sub .Values.terminationGracePeriodSeconds (add .Values.preStopSeconds 12) -}}
{{- if lt $timeout 1 }}
{{- fail "terminationGracePeriodSeconds must be at least 13 above preStopSeconds" }}
{{- else if (.Values.backup).volume }}
{{- $timeout = sub $timeout (include "mayfly.finalBackupSeconds" . | atoi) -}}
{{- end -}}
bind * -::*
cluster-port 16379
cluster-secret-file /etc/mayfly/auth/cluster-secret
http-bind * -::*
http-port 9121
http-password-file /etc/mayfly/auth/http-password
shutdown-timeout {{ $timeout }}
{{- if .Values.tls.existingSecret }}
port 0
tls-port 6379
tls-cert-file /etc/mayfly/tls/tls.crt
tls-key-file /etc/mayfly/tls/tls.key
{{- if not .Values.tls.withoutCA }}
tls-ca-cert-file /etc/mayfly/tls/ca.crt
tls-cluster yes
{{- else if ne (include "mayfly.value" .Values.tls.authClients) "no" }}
{{- fail "tls.authClients needs a CA to verify clients with: add ca.crt to the Secret, and unset tls.withoutCA" }}
{{- end }}
tls-auth-clients {{ include "mayfly.value" .Values.tls.authClients }}
tls-auto-reload-interval {{ int64 .Values.tls.reloadSeconds }}
{{- else }}
port 6379
{{- end }}
{{- $own := list "port" "tls-port" "cluster-port" "http-port" "peers" "seeds" "init" "init-now" "join" "name" "announce-address" "memory-limit" "shutdown-timeout" }}
{{- $sharding := list "shard" "shard-seeds" "initial-shards" "shard-slots" "sharding" "slot-config" }}
{{- range $name, $value := .Values.config }}
{{- if has $name $own }}
{{- fail (printf "config.%s: the chart sets this itself" $name) }}
{{- else if has $name $sharding }}
{{- fail (printf "config.%s: use the value shards" $name) }}
{{- else if eq $name "load" }}
{{- fail "config.load: use restore.volume and restore.file, which also mount the file" }}
{{- else if and (has $name (list "bind" "http-bind")) (not (regexMatch "(^|[ ,])-?(\\*|0\\.0\\.0\\.0|::\\*?)($|[ ,])" (toString $value))) }}
{{- fail (printf "config.%s must include * or ::*, because a pod gets a new address at every start" $name) }}
{{- else if has $name (list "requirepass" "masterauth" "user" "cluster-secret") }}
{{- fail (printf "config.%s would be stored in a ConfigMap: use auth.existingSecret" $name) }}
{{- else if and (eq $name "on-majority-loss") (eq (toString $value) "recover") (not $.Values.acceptSplitBrain) }}
{{- fail "config.on-majority-loss: with recover, a partitioned pod and its replacement could both serve clients; if that is acceptable, as for a cache, set acceptSplitBrain" }}
{{- end }}
{{ $name }} {{ include "mayfly.value" $value }}
{{- end }}
include /etc/mayfly/auth/users.conf
{{- end }}

{{- define "mayfly.peers" -}}
{{- $peers := list }}
{{- range until (int .Values.replicas) }}
{{- $peers = append $peers (printf "%s-%d.%s:6379" (include "mayfly.setName" $) . (include "mayfly.domain" $)) }}
{{- end }}
{{- join "," $peers }}
{{- end }}

{{- define "mayfly.file" -}}
peers {{ include "mayfly.peers" . }}
{{- if .shard }}
{{ include "mayfly.shardConfig" . }}
{{- end }}
{{ include "mayfly.config" . }}
{{- end }}
