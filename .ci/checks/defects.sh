build

step "all seeded defects"
CARGO_INCREMENTAL=0 target/debug/mutations
