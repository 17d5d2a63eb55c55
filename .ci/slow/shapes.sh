debian redis-server
released=
find_released "$(newest_release)"
build

# Hundreds of clusters of the debug program would keep two cores busy for about an hour.
step "release build of the program"
cargo build --locked --release --bin raft

step "the process tests on every shape of a cluster"
TEST_RAFT=$PWD/target/release/raft RELEASED_RAFT=$(realpath "$released/$(newest_release)/raft") .ci/shapes.py
