step "tests that are long, or need client libraries, Prometheus, strace, faketime, or to mount file systems"
debian redis-server haproxy rclone zstd xz-utils bzip2 lz4 strace faketime btrfs-progs iproute2 openssl prometheus prometheus-redis-exporter
nodejs
pypi clients/venv redis==8.2.1
from_npm=(redis@6.4.0 ioredis@6.2.0 socket.io@4.8.4 socket.io-client@4.8.4 @socket.io/redis-adapter@8.3.0)
echo "Installing into target/clients/node from npm: ${from_npm[*]}"
npm install --silent --no-audit --no-fund --save-exact --prefix "$PWD/target/clients/node" "${from_npm[@]}"
ignored_tests --test processes | grep -Ev ' slow$|upgrade::|newer::|manual::' |
    run_ignored as_root env "RAFT_CLIENTS=$PWD/target/clients" cargo test --test processes
