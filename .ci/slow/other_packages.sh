build

step "tests of the packages that a plain \`cargo test\` leaves out"
debian redis-server
# With --workspace, the dependencies have the features that the gate has already built.
mapfile -t tests < <(.ci/other_tests.py)
[ ${#tests[@]} -gt 0 ] || fail "found no tests outside the default members"
cargo test --locked --workspace --no-fail-fast "${tests[@]/#/--test=}" -- --include-ignored
