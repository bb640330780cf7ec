# Number of nodes, in each shard. Three tolerate the loss of one; five tolerate the loss of two.
replicas: 3

# Number of shards. With 0, the cluster is not sharded. Changing the number moves the data.
shards: 0
# Lets an upgrade turn a running unsharded cluster into shard 1. This cannot be undone.
enableSharding: false
# After each upgrade and rollback, a hook spreads the hash slots evenly over the shards.
rebalance: true

image:
  # Required: where you pushed the image built from tuning/container/Containerfile.
  repository: ""
  # Defaults to the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# The node sizes its log and buffers to fit limits.memory, and refuses writes near that limit.
# There is no CPU limit, because throttling would also delay the leader's heartbeats.
resources:
  requests:
    # Must not exceed limits.cpu, if you set that.
    cpu: "1"
  limits:
    memory: 1Gi

# Settings from `mayfly node --help`, written as in a configuration file.
config:
  # `folded` runs a single unpinned thread. `auto` runs more, and needs exclusive CPUs from the
  # static CPU manager or a CPU limit. With neither, all pods on a machine pin the same CPUs.
  layout: folded

# Allows `on-majority-loss: recover` in config. Pods that are replaced while they still run behind a
# partition can then form a second cluster. Meant for caches; see values-cache.yaml.
acceptSplitBrain: false

auth:
  # Your own Secret, with the keys users.conf, cluster-secret and http-password. If empty, the chart
  # creates a Secret with random values and keeps them across upgrades.
  existingSecret: ""
  # The default user's password in the Secret that the chart creates. Random if empty. To change
  # it, first add the new password to the running cluster with ACL SETUSER.
  password: ""
  # The cluster secret in that Secret. Random if empty. To rotate it, upgrade three times: to
  # "OLD NEW", to "NEW OLD" and to "NEW".
  clusterSecret: ""

tls:
  # A Secret with tls.crt, tls.key and ca.crt. If set, clients and nodes must use TLS.
  existingSecret: ""
  # Set this if the Secret has no ca.crt, as with ACME issuers and `kubectl create secret tls`.
  withoutCA: false
  # Whether clients need a certificate: "yes", "no" or "optional".
  authClients: "no"
  # How often to check for renewed certificates, in seconds.
  reloadSeconds: 60

backup:
  # A volume source that all pods can mount, such as {persistentVolumeClaim: {claimName: backups}}
  # with ReadWriteMany. If set, backups are scheduled, and a cluster that has lost all its pods starts
  # from the newest one.
  volume: {}
  # The interval, 15m if empty.
  every: ""
  # How many backups to keep, 7 if 0. The last one of a cluster that was not restored stays too.
  keep: 0

restore:
  # An RDB file or a folder of backups for a new cluster to load, as a path within the volume below.
  # Each shard takes its own part. For one file per shard, {shard} stands for the shard's number.
  file: ""
  # With {shard}: the slots that each shard had at the backup, such as ["0-99,200-16383", "100-199"].
  slots: []
  # A volume source, such as {persistentVolumeClaim: {claimName: backups}}. While file is set, all
  # pods mount it, read-only.
  volume: {}

# Before each upgrade and rollback, a hook verifies that a pod with the new image, settings and
# Secrets could start and join the running cluster. If it could not, nothing is changed.
upgradeCheck: true

service:
  type: ClusterIP
  port: 6379
  annotations: {}
clusterDomain: cluster.local

# How long a deleted pod keeps serving while the Service stops sending it new clients.
preStopSeconds: 5
# Shutdown usually takes a second. A node waits longer only while too few others have the data, as when
# all pods are deleted at once. Allow enough time for two pods in turn to start and load the data.
terminationGracePeriodSeconds: 120

spread:
  # If two of three nodes share a machine, losing that machine loses the majority. Nodes of
  # different shards may always share one.
  onePerMachine: true
  # DoNotSchedule enforces an even spread over zones, and needs a zone label on every machine.
  zones: ScheduleAnyway

networkPolicy:
  enabled: true
  # NetworkPolicy peers that may reach the client port. By default, all pods in this namespace.
  clients:
    - podSelector: {}
  # The same for the HTTP port. By default, all pods in all namespaces.
  monitors:
    - namespaceSelector: {}

# Needs the Prometheus Operator.
serviceMonitor:
  enabled: false
  interval: 15s
  labels: {}

podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65534
  runAsGroup: 65534
  fsGroup: 65534
  seccompProfile:
    type: RuntimeDefault
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]

fullnameOverride: ""
podAnnotations: {}
podLabels: {}
nodeSelector: {}
tolerations: []
priorityClassName: ""
