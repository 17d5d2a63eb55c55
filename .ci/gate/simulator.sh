build

step "ten more seeds of the simulator, and two of each profile"
target/debug/simulate --seeds 13..23
target/debug/simulate --profile all --seeds 3..5 --count

step "five seeds with a machine on disk, and one of each profile"
target/debug/simulate --on-disk --seeds 1..6
target/debug/simulate --on-disk --profile all --seeds 1..2 --count
