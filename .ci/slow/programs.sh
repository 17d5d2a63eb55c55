step "tests that are long, or need client libraries, Prometheus, strace, faketime, or to mount file systems"
debian redis-server haproxy rclone zstd xz-utils bzip2 lz4 strace faketime btrfs-progs iproute2 openssl prometheus prometheus-redis-exporter
command -v npm >/dev/null || debian npm
pypi clients/venv redis==8.2.1
node_redis=6.4.0
[ "$(node -p 'parseInt(process.versions.node)')" -ge 20 ] || node_redis=5.12.5 # for the Node of Debian 12
from_npm=("redis@$node_redis" ioredis@5.8.2 socket.io@4.8.4 socket.io-client@4.8.4 @socket.io/redis-adapter@8.3.0)
echo "Installing into target/clients/node from npm: ${from_npm[*]}"
npm install --silent --no-audit --no-fund --save-exact --prefix "$PWD/target/clients/node" "${from_npm[@]}"
ignored_tests --test processes | grep -Ev ' slow$|upgrade::|newer::|manual::' |
    run_ignored as_root env "RAFT_CLIENTS=$PWD/target/clients" cargo test --test processes
