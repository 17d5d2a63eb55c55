# paths: behavioral_tests/released/* behavioral_tests/src/*rolling_upgrade.rs behavioral_tests/processes/program/operator.rs

# Each released version has a directory in behavioral_tests/released, named after its commit.
mapfile -t versions < <(basename -a behavioral_tests/released/*/ | grep -vx "$(newest_release)")

released=
find_released "${versions[@]}" "$(newest_release)"

build

for version in "${versions[@]}"; do
    step "rolling upgrade from $version"
    target/debug/rolling_upgrade --from "$released/$version/raft" --raft target/debug/raft
done

for shape in witness standbys; do
    step "rolling upgrade from $(newest_release) with --$shape"
    target/debug/rolling_upgrade --from "$released/$(newest_release)/raft" --raft target/debug/raft "--$shape"
done

step "the operator's recipes, starting from 0.1.0"
RELEASED_RAFT=$(realpath "$released/d0e0c67/raft") cargo test --test processes -- --ignored operator::

if [ -x "$released/check" ]; then
    step "data, flags and users' programs of the released versions"
    # Those programs reuse this project's built dependencies.
    CHECK_TARGET=$PWD/target "$released/check" all --raft target/debug/raft
fi
