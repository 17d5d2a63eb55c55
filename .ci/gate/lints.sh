step "clippy, and the public API compared with the released one"
behavioral_tests/api/check.py clippy --workspace --all-targets -- -D warnings

step "rustdoc"
RUSTDOCFLAGS="-D warnings" cargo doc --workspace --no-deps --lib --exclude raft-grpc # empty without its feature
