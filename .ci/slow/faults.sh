build
program=(--raft "$PWD/target/debug/raft")

step "leaders that are killed, paused and cut off, and clients that do not notice"
target/debug/chaos --profile failover --times 5 "${program[@]}"

step "partial network partitions"
target/debug/chaos --profile partitions --times 4 "${program[@]}"

step "three minutes of faults on five processes"
debian strace faketime
target/debug/chaos --minutes 3 --nodes 5 --seed 1 "${program[@]}"
