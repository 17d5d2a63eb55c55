debian curl iproute2
export CARGO_TARGET_DIR=$PWD/target/examples CARGO_INCREMENTAL=0
manifest=(--manifest-path examples/Cargo.toml)

step "format of the examples"
env -C examples cargo fmt --check
[ "$(wc -l <examples/counter/src/main.rs)" -le 40 ] || fail "the counter has more than 40 lines"
[ "$(cat examples/locks/{src,tests}/*.rs | wc -l)" -le 250 ] || fail "the lock service has more than 250 lines"

step "tests of the examples"
cargo test "${manifest[@]}" --locked -- --include-ignored

export PORT=7100
while ss -Hltn | grep -E ":1?$((PORT / 10))[1-6] " >/dev/null; do PORT=$((PORT + 10)); done
for example in counter http-kv sqlite locks bank; do
    step "examples/run $example"
    examples/run $example
done

step "the tutorial"
CARGO_PROFILE_DEV_DEBUG=false .ci/tutorial.py ${NIGHT_SEED:+--packaged}

step "lints of the examples"
cargo clippy "${manifest[@]}" --target-dir "$CARGO_TARGET_DIR" --locked --all-targets -- -D warnings
