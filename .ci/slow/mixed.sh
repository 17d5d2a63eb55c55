build

step "random pairs of heavy workloads beside a light client"
target/debug/chaos --profile mixed --minutes "${MIXED_MINUTES:-3}" ${MIXED_RAFT:+--raft "$MIXED_RAFT"}
