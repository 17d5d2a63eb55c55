# packages: models

defer step "optimized build of the models"
# Not in target/mutations: Cargo would reuse what was built there with a defect.
defer cargo build --profile mutations --target-dir target/worlds -p models --bin explore

defer step "model checking"
defer target/worlds/mutations/explore
