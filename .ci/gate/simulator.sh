build

step "ten more seeds of the simulator, and two of each profile"
target/debug/simulate --seeds 13..23
target/debug/simulate --profile all --seeds 3..5 --count
