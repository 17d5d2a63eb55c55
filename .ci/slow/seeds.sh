# paths: tools/simulation/src/* behavioral_tests/src/keys* behavioral_tests/src/bin/simulate.rs
# paths: messages/src/* states/src/* servers/src/*

defer step "optimized build of the simulator"
defer cargo build --profile mutations --target-dir target/optimized -p behavioral_tests --no-default-features --bin simulate
simulate=target/optimized/mutations/simulate

defer step "300 seeds of the simulator"
defer $simulate --seeds 1..301
defer step "100 seeds of each profile"
defer $simulate --profile all
defer step "100 seeds with a machine on disk, and 10 of each profile"
defer $simulate --on-disk
defer $simulate --on-disk --profile all --seeds 1..11
