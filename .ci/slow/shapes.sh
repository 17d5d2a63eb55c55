debian redis-server
released=
find_released "$(newest_release)"
build

step "the process tests on every shape of a cluster"
RELEASED_RAFT=$(realpath "$released/$(newest_release)/raft") .ci/shapes.py
