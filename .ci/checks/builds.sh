step "rustdoc"
export RUSTDOCFLAGS="-D warnings"
cargo doc --workspace --no-deps --lib --features raft/grpc

step "lints with other features"
cargo clippy -p raft -p raft-grpc --all-targets --features raft/grpc -- -D warnings
for features in "" tls http config; do cargo clippy -p raft-library --features "$features" -- -D warnings; done
cargo clippy -p raft --no-default-features -- -D warnings
cargo clippy -p raft --no-default-features --features program -- -D warnings

step "fuzz targets compile"
# Nothing is linked, so libFuzzer itself need not be compiled.
CUSTOM_LIBFUZZER_PATH=/dev/null cargo check -q --manifest-path unit_tests/fuzz/Cargo.toml --locked --target-dir target
