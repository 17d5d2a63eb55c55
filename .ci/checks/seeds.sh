build_optimized_checkers
simulate() { target/optimized/simulate --seeds "$(seeds "$1")" "${@:2}"; }

step "ordinary seeds of the simulator"
simulate "$(size 300 3000)"
step "seeds of each profile"
simulate "$(size 100 500)" --profile all
step "seeds with a machine on disk"
simulate "$(size 100 1000)" --on-disk
simulate "$(size 10 50)" --on-disk --profile all
