# Three nodes on one host, for development and tests: docs/containers.md.
name: raft

x-node: &node
  image: ${RAFT_IMAGE:-localhost/raft:0.7.0}
  environment:
    RAFT_CLUSTER_MEMBERS: a,b,c
    RAFT_CLUSTER_SECRET: ${RAFT_CLUSTER_SECRET:?put it into the file .env}
    RAFT_CLIENT_PASSWORD: ${RAFT_CLIENT_PASSWORD:?put it into the file .env}
    RAFT_CLIENT_MODE: master
  mem_limit: 1g
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  restart: unless-stopped
  healthcheck:
    test: [CMD, wget, -q, -O, /dev/null, "http://127.0.0.1:9001/readyz"]
    interval: 5s
    start_period: 1m

services:
  a: { <<: *node, hostname: a, volumes: ["data-a:/data"], ports: ["127.0.0.1:7001:7001"] }
  b: { <<: *node, hostname: b, volumes: ["data-b:/data"], ports: ["127.0.0.1:7002:7001"] }
  c: { <<: *node, hostname: c, volumes: ["data-c:/data"], ports: ["127.0.0.1:7003:7001"] }
  # The one address for applications. It needs no credentials.
  proxy:
    <<: *node
    hostname: proxy
    environment: { RAFT_AT: "a,b,c" }
    command: [proxy, --listen, "0.0.0.0:6379", --http, "127.0.0.1:9001"]
    ports: ["127.0.0.1:6379:6379"]

volumes: { data-a: {}, data-b: {}, data-c: {} }
