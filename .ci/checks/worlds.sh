step "optimized build of the models"
cargo build --locked --profile optimized -p models --bin explore

step "model checking"
target/optimized/explore
