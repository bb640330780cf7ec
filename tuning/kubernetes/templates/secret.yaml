{{- if and .Values.auth.existingSecret .Values.auth.password }}
{{- fail "auth.password and auth.existingSecret exclude each other" }}
{{- end }}
{{- if not .Values.auth.existingSecret }}
{{- /* A pod with different secrets could not join the cluster, so upgrades keep them. */}}
{{- $data := (lookup "v1" "Secret" .Release.Namespace (include "mayfly.name" .)).data | default dict }}
{{- $password := .Values.auth.password | default (get $data "password" | b64dec) | default (randAlphaNum 32) -}}
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "mayfly.name" . }}
  {{- include "mayfly.metadata" . | nindent 2 }}
type: Opaque
data:
  password: {{ $password | b64enc | quote }}
  users.conf: {{ printf "requirepass \"%s\"\n" ($password | replace "\\" "\\\\" | replace "\"" "\\\"") | b64enc | quote }}
  {{- range list "cluster-secret" "http-password" }}
  {{ . }}: {{ get $data . | default (randAlphaNum 32 | b64enc) | quote }}
  {{- end }}
{{- end }}
