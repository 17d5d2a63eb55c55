step "replies, files and migrations with other versions of Redis, and Valkey"
debian redis-server
conda servers/redis-6.2 redis-server=6.2.6
conda servers/redis-7.2 redis-server=7.2.11
conda servers/redis-7.4 redis-server=7.4.7
conda servers/redis redis-server=8.8.0
conda servers/valkey valkey-server=9.1.0
NEWER_SERVERS=$PWD/target/servers cargo test --no-fail-fast --test redis --test processes -- --ignored newer::
