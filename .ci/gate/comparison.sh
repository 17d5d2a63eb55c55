step "replies compared with those of Redis"
debian redis-server
ignored_tests --test redis | grep -Ev ' slow$|newer::' | run_ignored cargo test --test redis

step "the commands of the manual"
ignored_tests --test processes | grep -v ' slow$' | grep manual:: | run_ignored cargo test --test processes
