{{/* At most 52 characters: a StatefulSet adds 11 to its name, in a label of at most 63. */}}
{{- define "mayfly.name" -}}
{{- $name := ternary .Release.Name (print .Release.Name "-mayfly") (contains "mayfly" .Release.Name) -}}
{{- .Values.fullnameOverride | default $name | trunc 52 | trimSuffix "-" -}}
{{- end }}

{{/* The DNS domain of the pods. */}}
{{- define "mayfly.domain" -}}
{{ include "mayfly.name" . }}-nodes.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "mayfly.secret" -}}
{{ .Values.auth.existingSecret | default (include "mayfly.name" .) }}
{{- end }}

{{- define "mayfly.selector" -}}
app.kubernetes.io/name: mayfly
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* The Services, the budget and the StatefulSet must not select the pods of the hooks. */}}
{{- define "mayfly.checkLabels" -}}
app.kubernetes.io/name: mayfly-check
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "mayfly.backupLabels" -}}
app.kubernetes.io/name: mayfly-backup
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* Ends inside the labels block, so that a template can append its own labels. */}}
{{- define "mayfly.metadata" -}}
namespace: {{ .Release.Namespace | quote }}
labels:
  {{- include "mayfly.selector" . | nindent 2 }}
  app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
  app.kubernetes.io/managed-by: {{ .Release.Service }}
  helm.sh/chart: {{ print .Chart.Name "-" .Chart.Version | replace "+" "_" }}
{{- end }}
