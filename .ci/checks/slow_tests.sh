step "other programs and client libraries"
debian redis-server haproxy rclone zstd xz-utils bzip2 lz4 strace faketime btrfs-progs iproute2 nftables openssl \
    prometheus prometheus-redis-exporter
conda servers/redis-6.2 redis-server=6.2.6
conda servers/redis-7.2 redis-server=7.2.11
conda servers/redis-7.4 redis-server=7.4.7
conda servers/redis redis-server=8.8.0
conda servers/valkey valkey-server=9.1.0
nodejs
pypi clients/venv redis==8.2.1
from_npm=(redis@6.4.0 ioredis@6.2.0 socket.io@4.8.4 socket.io-client@4.8.4 @socket.io/redis-adapter@8.3.0)
echo "Installing into target/clients/node from npm: ${from_npm[*]}"
npm install --silent --no-audit --no-fund --save-exact --prefix "$PWD/target/clients/node" "${from_npm[@]}"
RELEASED_RAFT=$(released_program)
export RELEASED_RAFT TEST_CLIENTS=$PWD/target/clients NEWER_SERVERS=$PWD/target/servers

# With --workspace, the dependencies have the features that the gate has already built.
build --workspace
if ! is_night; then
    build_optimized_program
    export TEST_RAFT=$PWD/target/optimized/raft
fi

step "the ignored tests that the gate leaves out"
install_nextest
# They mount file systems and create namespaces.
as_root cargo nextest run --locked --workspace --profile comparison --run-ignored only --ignore-default-filter \
    -E "not default() $(size '- test(=that_holds_for_2000_seeds)' '')"
