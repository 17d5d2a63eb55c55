step "optimized build of the simulator"
cargo build --profile mutations --target-dir target/optimized -p behavioral_tests --no-default-features --bin simulate
simulate=target/optimized/mutations/simulate

step "300 seeds of the simulator"
$simulate --seeds 1..301
step "100 seeds of each profile"
$simulate --profile all
step "100 seeds with a machine on disk, and 10 of each profile"
$simulate --on-disk
$simulate --on-disk --profile all --seeds 1..11
