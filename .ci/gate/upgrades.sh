released=
find_released "$(newest_release)"
build

step "rolling upgrade from $(newest_release)"
target/debug/rolling_upgrade --from "$released/$(newest_release)/raft" --raft target/debug/raft
