step "format"
cargo fmt --all --check
