build

step "two clusters behind a ring, as the manual sets them up"
debian redis-tools iproute2
pypi sharding redis==8.2.1 uhashring==2.5
lint_python behavioral_tests/sharding
target/linters/bin/mypy --strict --cache-dir target/mypy --python-executable target/sharding/bin/python behavioral_tests/sharding/run.py
PATH=$PATH:/usr/sbin as_root unshare --net --mount --pid --fork --kill-child \
    target/sharding/bin/python behavioral_tests/sharding/run.py target/debug/raft
