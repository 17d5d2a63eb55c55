step "optimized build of the models"
# Not in target/mutations: Cargo would reuse what was built there with a defect.
cargo build --profile mutations --target-dir target/optimized -p models --bin explore

step "model checking"
target/optimized/mutations/explore
