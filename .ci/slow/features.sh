step "lints with other features"
cargo clippy -p raft -p raft-grpc --all-targets --features raft/grpc -- -D warnings
for features in "" tls http config; do cargo clippy -p raft-library --features "$features" -- -D warnings; done
cargo clippy -p raft --no-default-features -- -D warnings
cargo clippy -p raft --no-default-features --features program -- -D warnings
RUSTDOCFLAGS="-D warnings" cargo doc -p raft-grpc --no-deps --features grpc # `rustdoc` builds the other packages

step "interoperation with libzmq"
debian g++
cargo test --workspace --features raft/grpc,raft/libzmq,unit_tests/libzmq --test processes --test transport libzmq::
