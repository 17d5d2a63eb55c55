build

step "a short soak test"
debian strace faketime python3-venv
nodejs
rm -rf target/soak
target/debug/soak --duration 20s --seed 1 --raft target/debug/raft --data target/soak
