step "rustdoc"
RUSTDOCFLAGS="-D warnings" cargo doc --workspace --no-deps --lib --exclude raft-grpc # empty without its feature
