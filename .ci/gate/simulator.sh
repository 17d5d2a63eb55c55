build

# A copy, since later checks leave other builds in target/debug.
simulate=target/seeds/simulate-debug
install -D target/debug/simulate $simulate

defer step "ten more seeds of the simulator, and two of each profile"
defer $simulate --seeds 17..27
defer $simulate --profile all --seeds 3..5 --count

defer step "five seeds with a machine on disk, and one of each profile"
defer $simulate --on-disk --seeds 1..6
defer $simulate --on-disk --profile all --seeds 1..2 --count
