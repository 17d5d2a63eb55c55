apiVersion: v2
name: raft
description: A replicated key-value store that any Redis client can use
# deploy/package puts the program's version in the place of both.
version: 0.0.0
appVersion: 0.0.0
kubeVersion: ">=1.25.0-0"
