build

step "a short soak test"
debian strace faketime python3-venv
if ! command -v npm >/dev/null || [ "$(node -p 'parseInt(process.versions.node)')" -lt 20 ]; then
    conda node nodejs=20
    PATH=$PWD/target/node/bin:$PATH
fi
rm -rf target/soak
target/debug/soak --duration 20s --seed 1 --raft target/debug/raft --data target/soak
