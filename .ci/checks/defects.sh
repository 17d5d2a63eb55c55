build

step "all seeded defects"
target/debug/mutations
