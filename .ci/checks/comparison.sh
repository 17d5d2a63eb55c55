debian redis-server
build

step "replies compared with those of Redis, and the commands of the manual"
nextest --profile comparison --run-ignored only
