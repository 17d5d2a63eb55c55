step "optimized build of the simulator"
# With the features of the optimized program, whose packages are then built only once.
cargo build --locked --profile optimized -p raft -p raft-servers -p behavioral_tests --bin simulate \
    --no-default-features --features rustix/use-libc,raft/default,raft-servers/default
simulate() { target/optimized/simulate --seeds "$(seeds "$1")" "${@:2}"; }

step "ordinary seeds of the simulator"
simulate "$(size 300 3000)"
step "seeds of each profile"
simulate "$(size 20 300)" --profile all
step "seeds with a machine on disk"
simulate "$(size 30 300)" --on-disk
simulate "$(size 2 30)" --on-disk --profile all
