build

step "random pairs of heavy workloads beside a light client"
target/debug/mixed_loads --duration "${MIXED_DURATION:-3m}" ${MIXED_RAFT:+--raft "$MIXED_RAFT"}
