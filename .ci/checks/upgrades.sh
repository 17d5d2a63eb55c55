released=$(released_program)
build

step "rolling upgrade from $(newest_release)"
target/debug/rolling_upgrade --from "$released" --raft target/debug/raft
