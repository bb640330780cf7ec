{{- if .Values.networkPolicy.enabled -}}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "mayfly.name" . }}
  {{- include "mayfly.metadata" . | nindent 2 }}
spec:
  podSelector:
    matchLabels: {{- include "mayfly.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    # Nodes send join requests to each other's client port. Shards talk on it too.
    - ports: [{port: 6379}, {port: 16379}, {port: 9121}]
      from:
        - podSelector:
            matchLabels: {{- include "mayfly.selector" . | nindent 14 }}
    - ports: [{port: 6379}]
      from:
        - podSelector:
            matchLabels: {{- include "mayfly.checkLabels" . | nindent 14 }}
    {{- if (.Values.backup).volume }}
    - ports: [{port: 6379}]
      from:
        - podSelector:
            matchLabels: {{- include "mayfly.backupLabels" . | nindent 14 }}
    {{- end }}
    {{- /* An empty list gets no rule, since a rule without peers allows all traffic. */}}
    {{- with .Values.networkPolicy.clients }}
    - ports: [{port: 6379}]
      from: {{- toYaml . | nindent 8 }}
    {{- end }}
    {{- with .Values.networkPolicy.monitors }}
    - ports: [{port: 9121}]
      from: {{- toYaml . | nindent 8 }}
    {{- end }}
{{- end }}
