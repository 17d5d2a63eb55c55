# minimal-packages: behavioral_tests

build

step "optimized build of the simulator"
# `defects` reuses this build incrementally, and overwrites its binary.
env -u CARGO_INCREMENTAL target/debug/mutations --sample 0 --healthy-seeds 1
install -D target/mutations/target/mutations/simulate target/seeds/simulate

defer step "300 seeds of the simulator"
defer target/seeds/simulate --seeds 1..301
defer step "100 seeds of each profile"
defer target/seeds/simulate --profile all
defer step "100 seeds with a machine on disk, and 10 of each profile"
defer target/seeds/simulate --on-disk
defer target/seeds/simulate --on-disk --profile all --seeds 1..11
