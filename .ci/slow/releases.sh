# paths: behavioral_tests/released/* behavioral_tests/src/*rolling_upgrade.rs behavioral_tests/processes/program/operator.rs

released=
find_released "$(newest_release)"
program=$(realpath "$released/$(newest_release)/raft")

build

for shape in witness standbys; do
    step "rolling upgrade from $(newest_release) with --$shape"
    target/debug/rolling_upgrade --from "$program" --raft target/debug/raft "--$shape"
done

step "the operator's recipes, starting from $(newest_release)"
RELEASED_RAFT=$program cargo test --test processes -- --ignored operator::

if [ -x "$released/check" ]; then
    step "data, flags and users' programs of the released versions"
    # Those programs reuse this project's built dependencies. The check `wheel` runs the Python program.
    for part in open flags mixed formed roles library; do
        CHECK_TARGET=$PWD/target "$released/check" $part --raft target/debug/raft
    done
fi
