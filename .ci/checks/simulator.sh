build

simulate=target/debug/simulate

step "ten more seeds of the simulator, and two of each profile"
$simulate --seeds 17..27
$simulate --profile all --seeds 3..5 --count

step "five seeds with a machine on disk, and one of each profile"
$simulate --on-disk --seeds 1..6
$simulate --on-disk --profile all --seeds 1..2 --count
