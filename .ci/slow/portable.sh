step "tests with the fallbacks for systems other than Linux"
debian procps perl
PORTABLE_RAFT=1 cargo test --no-fail-fast
