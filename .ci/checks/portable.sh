debian procps perl
build --workspace

# This is also the only run of the quick tests in the packages that are no default members. Those of the benchmarks take
# minutes, and those of the simulator and the store, which the gate runs, use no fallbacks.
step "the quick tests, with the fallbacks for systems other than Linux"
PORTABLE_RAFT=1 nextest --workspace -E "all() - binary(tools) - binary(store) $(size '- package(benches)' '')"
