# A cache: it evicts keys to fit its memory, and recovers by itself after most pods have crashed.
resources:
  limits:
    memory: 1Gi

config:
  maxmemory-policy: allkeys-adaptive
  # Fits two to five times as much JSON or HTML, for at least twice the CPU time per read.
  compress-values: "yes"
  # Saves reads a round trip. Assumes that the clock rates of the machines differ by at most 10 %.
  raft.read-leases: auto
  # A recovery can lose the last acknowledged writes, so an invalidated value can come back. Give
  # every key a TTL, and keep locks and queues in another release.
  on-majority-loss: recover

# If pods are force-deleted while they still run behind a partition, both they and their
# replacements may serve clients, with different data.
acceptSplitBrain: true
