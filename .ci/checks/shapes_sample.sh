build

for shape in witness standby secure; do
    step "a sample of the process tests in the shape $shape"
    TEST_SHAPE=$shape nextest --profile sample --run-ignored all
done
