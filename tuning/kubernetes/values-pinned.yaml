# One pinned thread for each role: Raft, command execution, and two for the network.
#
# The kubelets need `cpuManagerPolicy: static`, which gives exclusive CPUs to a pod that requests a
# whole number of them and whose requests equal its limits. With another policy, the node runs the
# same threads without pinning them.
resources:
  requests:
    cpu: "4"
    memory: 4Gi
  limits:
    cpu: "4"
    memory: 4Gi

config:
  layout: split
