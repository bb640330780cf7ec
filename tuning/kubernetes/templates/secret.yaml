{{- $name := include "mayfly.name" . }}
{{- $auth := .Values.auth }}
{{- $data := dict }}
{{- if $auth.existingSecret }}
  {{- range list "password" "clusterSecret" }}
    {{- if get $auth . }}
      {{- fail (printf "auth.%s and auth.existingSecret exclude each other" .) }}
    {{- end }}
  {{- end }}
  {{- /* Helm would delete a Secret that is no longer rendered, although pods still mount it. */}}
  {{- $own := lookup "v1" "Secret" .Release.Namespace $name }}
  {{- if eq (dig "metadata" "annotations" "meta.helm.sh/release-name" "" $own) .Release.Name }}
    {{- $data = $own.data | default dict }}
  {{- end }}
{{- else }}
  {{- /* A pod with other credentials could not join, so take over those that the pods mount. */}}
  {{- $mounted := $name }}
  {{- range dig "spec" "template" "spec" "volumes" list (lookup "apps/v1" "StatefulSet" .Release.Namespace $name) }}
    {{- if eq .name "auth" }}{{ $mounted = .secret.secretName }}{{ end }}
  {{- end }}
  {{- $old := (lookup "v1" "Secret" .Release.Namespace $mounted).data | default dict }}
  {{- $password := $auth.password | default (get $old "password" | b64dec) }}
  {{- if and $old (not $password) }}
    {{- fail (printf "the pods log in with the Secret %s: keep it in auth.existingSecret, or set auth.password to the default user's password" $mounted) }}
  {{- end }}
  {{- $password = $password | default (randAlphaNum 32) }}
  {{- $data = dict
    "password" (b64enc $password)
    "users.conf" (printf "requirepass \"%s\"\n" ($password | replace "\\" "\\\\" | replace "\"" "\\\"") | b64enc)
    "cluster-secret" ($auth.clusterSecret | default (get $old "cluster-secret" | b64dec) | default (randAlphaNum 32) | b64enc)
    "http-password" (get $old "http-password" | default (randAlphaNum 32 | b64enc)) }}
{{- end }}
{{- if $data }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  {{- include "mayfly.metadata" . | nindent 2 }}
  {{- if eq $auth.existingSecret $name }}
  # It is the user's now, so it survives `helm uninstall`.
  annotations: {helm.sh/resource-policy: keep}
  {{- end }}
type: Opaque
data: {{- toYaml $data | nindent 2 }}
{{- end }}
{{- /* The check is rendered here because it needs the same random values. */}}
{{- if ne (toString .Values.upgradeCheck) "false" }}
{{ include "mayfly.check" (list . (ternary $data dict (eq (include "mayfly.secret" .) $name))) }}
{{- end }}
