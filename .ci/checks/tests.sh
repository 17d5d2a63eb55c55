build

step "README's two commands share one build"
tested=$(cksum target/debug/raft)
cargo build --bin raft
[ "$(cksum target/debug/raft)" = "$tested" ] || fail "a dev-dependency turns on a feature that the program lacks"

step "README's second command"
cargo test --no-fail-fast

step "README's first command"
printf 'incr hits\nkill leader\nincr hits\n' | cargo run -- demo
