step "the tests that are marked slow"
tests=$(ignored_tests --tests | sed -n '/::embedded::/d; / slow$/p')
[ "$(wc -l <<<"$tests")" -ge 100 ] || fail "found fewer than 100 slow tests: has libtest's output changed?"
run_ignored cargo test --tests <<<"$tests"
