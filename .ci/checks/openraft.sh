step "the library beside openraft"
# The rates are printed and not judged. The program fails if a node has not applied exactly the acknowledged writes.
mkdir -p target/tmp
cargo run --locked --profile optimized -p beside-openraft -- target/tmp "$(size 1 5)"
