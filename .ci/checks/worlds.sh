build_optimized_checkers

step "model checking"
target/optimized/explore
