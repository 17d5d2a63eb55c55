# Each released version has a directory in behavioral_tests/released, named after its commit.
mapfile -t versions < <(basename -a behavioral_tests/released/*/)

build_version() {
    local source=target/released/source
    step "build of the released version $1"
    git cat-file -e "$1^{commit}" 2>/dev/null ||
        fail "commit $1 is not in this clone. If the clone is shallow, run: git fetch --unshallow"
    debian g++ # the oldest version compiles libzmq
    rm -rf "$source"
    mkdir -p "$source" "target/released/$1"
    # With the commit's own timestamps, Cargo would reuse what it has built of another version.
    git archive "$1" | tar -x --touch -C "$source"
    (cd "$source" && cargo build --locked --bin raft --target-dir ../build)
    mv target/released/build/debug/raft "target/released/$1/raft"
}

# The maintainers keep the released binaries next to the clone, with further checks.
released=$PWD/../shared/released
if [ ! -x "$released/check" ]; then
    released=$PWD/target/released
    for version in "${versions[@]}"; do
        [ -x "$released/$version/raft" ] || build_version "$version"
    done
fi

build

for version in "${versions[@]}"; do
    step "rolling upgrade from $version"
    target/debug/rolling_upgrade --from "$released/$version/raft" --raft target/debug/raft
done

step "the operator's recipes, starting from 0.1.0"
RELEASED_RAFT=$(realpath "$released/d0e0c67/raft") cargo test --test processes -- --ignored operator::

if [ -x "$released/check" ]; then
    step "data, flags and users' programs of the released versions"
    # Those programs reuse this project's built dependencies.
    CHECK_TARGET=$PWD/target "$released/check" all --raft target/debug/raft
fi
