apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "mayfly.name" . }}
  {{- include "mayfly.metadata" . | nindent 2 }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ include "mayfly.name" . }}-nodes
  # The nodes bootstrap together, so none is ready until all have started.
  podManagementPolicy: Parallel
  updateStrategy:
    type: RollingUpdate
  selector:
    matchLabels: {{- include "mayfly.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- merge (include "mayfly.selector" . | fromYaml) .Values.podLabels | toYaml | nindent 8 }}
      annotations:
        checksum/config: {{ include "mayfly.config" . | sha256sum | quote }}
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
      securityContext: {{- toYaml .Values.podSecurityContext | nindent 8 }}
      {{- range $name, $value := pick .Values "imagePullSecrets" "nodeSelector" "tolerations" "priorityClassName" }}
      {{- if $value }}
      {{ $name }}: {{ toJson $value }}
      {{- end }}
      {{- end }}
      {{- if .Values.spread.onePerMachine }}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{- include "mayfly.selector" . | nindent 18 }}
      {{- end }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: {{ .Values.spread.zones }}
          labelSelector:
            matchLabels: {{- include "mayfly.selector" . | nindent 14 }}
      containers:
        - name: mayfly
          image: "{{ required "image.repository: build tuning/container/Containerfile, push it, and name it here" .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args:
            - node
            - /etc/mayfly/config/mayfly.conf
            - --name=$(POD_NAME)
            - --announce-address=$(POD_NAME).{{ include "mayfly.domain" . }}
            # Sandboxed runtimes hide the cgroup from which a node would read its limit.
            - --memory-limit=$(MEMORY_LIMIT)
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
          securityContext: {{- toYaml .Values.securityContext | nindent 12 }}
          terminationMessagePolicy: FallbackToLogsOnError
          volumeMounts:
            - {name: config, mountPath: /etc/mayfly/config, readOnly: true}
            - {name: auth, mountPath: /etc/mayfly/auth, readOnly: true}
            {{- if .Values.tls.existingSecret }}
            - {name: tls, mountPath: /etc/mayfly/tls, readOnly: true}
            {{- end }}
      volumes:
        - name: config
          configMap: {name: {{ include "mayfly.name" . }}}
        # 288 is mode 0440: the node reads the files as a member of fsGroup.
        - name: auth
          secret: {secretName: {{ include "mayfly.secret" . }}, defaultMode: 288}
        {{- with .Values.tls.existingSecret }}
        - name: tls
          secret: {secretName: {{ . }}, defaultMode: 288}
        {{- end }}
