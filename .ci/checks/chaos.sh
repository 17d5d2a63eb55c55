debian strace faketime python3-venv
nodejs
build
build_optimized_program
chaos() { target/debug/chaos --raft "$PWD/target/optimized/raft" "$@"; }

step "leaders that are killed, paused and cut off, and clients that do not notice"
chaos --profile failover --times "$(size 3 20)"

step "partial network partitions"
chaos --profile partitions --times "$(size 2 12)"

step "random faults on five processes"
chaos --minutes "$(size 2 20)" --nodes 5 --seed "$(first_seed)"

step "random pairs of heavy workloads beside a light client"
chaos --profile mixed --minutes "$(size 2 15)" --seed "$(first_seed)"

step "applications, backups and faults; only the night's run is long enough to judge growth"
rm -rf target/soak
chaos --profile soak --minutes "$(size 0.33 90)" --seed "$(first_seed)" --data target/soak
