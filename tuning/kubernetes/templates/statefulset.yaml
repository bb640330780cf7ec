{{- define "mayfly.statefulSet" -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "mayfly.setName" . }}
  {{- include "mayfly.shardMetadata" . | nindent 2 }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ include "mayfly.name" . }}-nodes
  # The nodes bootstrap together, so none is ready until all have started.
  podManagementPolicy: Parallel
  updateStrategy:
    type: RollingUpdate
  selector:
    {{- /* A selector is immutable. A StatefulSet ignores the pods of others, even if they match. */}}
    matchLabels: {{- include (ternary "mayfly.selector" "mayfly.shardSelector" (eq .shard "1")) . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- merge (include "mayfly.shardSelector" . | fromYaml) .Values.podLabels | toYaml | nindent 8 }}
      annotations:
        checksum/config: {{ include "mayfly.config" . | sha256sum | quote }}
        {{- with .Values.auth.clusterSecret }}
        checksum/cluster-secret: {{ sha256sum . | quote }}
        {{- end }}
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      {{- include "mayfly.pod" . | nindent 6 }}
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
      {{- if .Values.spread.onePerMachine }}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{- include "mayfly.shardSelector" . | nindent 18 }}
      {{- end }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: {{ .Values.spread.zones }}
          labelSelector:
            matchLabels: {{- include "mayfly.shardSelector" . | nindent 14 }}
      containers:
        - name: mayfly
          {{- include "mayfly.container" . | nindent 10 }}
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - name: MEMORY_LIMIT
              valueFrom:
                resourceFieldRef: {resource: limits.memory, divisor: "1"}
          ports:
            - {name: client, containerPort: 6379}
            - {name: cluster, containerPort: 16379}
            - {name: http, containerPort: 9121}
          # A restart discards a copy of the data, so wait for a full minute of failures.
          livenessProbe:
            httpGet: {path: /livez, port: http}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # /rollz would take all three nodes out of the Service as soon as one is down.
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 1
            timeoutSeconds: 2
            failureThreshold: 3
          lifecycle:
            preStop:
              sleep: {seconds: {{ .Values.preStopSeconds }}}
          resources: {{- toYaml .Values.resources | nindent 12 }}
      volumes: {{- include "mayfly.volumes" . | nindent 8 }}
        {{- if or (.Values.restore).file (.Values.backup).volume }}
        - {{ include "mayfly.restoreVolume" . }}
        {{- end }}
{{- end }}
{{- include "mayfly.forEachShard" (list "mayfly.statefulSet" .) }}
