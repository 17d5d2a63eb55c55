# paths: behavioral_tests/models/src/* messages/src/* states/src/*

defer step "optimized build of the models"
# Not in target/mutations: Cargo would reuse what was built there with a defect.
defer cargo build --profile mutations --target-dir target/optimized -p models --bin explore

defer step "model checking"
defer target/optimized/mutations/explore
