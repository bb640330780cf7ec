apiVersion: v2
name: mayfly
description: An in-memory, strongly consistent cluster that speaks the Redis protocol
type: application
version: 0.9.0
appVersion: 0.9.0
# The image has no shell, so preStop needs the action `sleep`.
kubeVersion: ">=1.30.0-0"
keywords: [redis, raft, in-memory, database]
