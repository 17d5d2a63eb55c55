build

simulate=target/debug/simulate

# Seed 4 waits for a deep check, which takes minutes in this build.
step "six ordinary seeds of the simulator, and two of each profile"
$simulate --seeds 5..11 --steps 8000
$simulate --profile all --seeds 1..3 --count

step "two seeds with a machine on disk"
$simulate --on-disk --seeds 1..3
