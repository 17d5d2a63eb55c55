build

step "a short soak test"
debian strace faketime python3-venv
nodejs
rm -rf target/soak
target/debug/chaos --profile soak --minutes 0.33 --seed 1 --raft target/debug/raft --data target/soak
