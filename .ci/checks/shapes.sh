debian redis-server
RELEASED_RAFT=$(released_program)
build
# Hundreds of clusters of the debug program would keep two cores busy for about an hour.
build_optimized_program
export RELEASED_RAFT TEST_RAFT=$PWD/target/optimized/raft

# Each test runs in one of the shapes, and at night in all.
failed=() part=0
for shape in witness standby secure; do
    part=$((part + 1))
    step "the process tests in the shape $shape"
    filter=$(.ci/shapes.py $shape)
    TEST_SHAPE=$shape nextest --run-ignored all -E "$filter" --partition "hash:$(size $part/3 1/1)" || failed+=("$shape")
done
[ ${#failed[@]} -eq 0 ] || fail "tests have failed in these shapes: ${failed[*]}"
