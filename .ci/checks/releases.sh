released=$(released_program)
build

step "upgrades from $(newest_release) and rollbacks, and other procedures after them"
target/debug/random_operator --raft target/debug/raft --release "$released" --jobs 3 \
    --replay 'witness,users,from-release upgrade:1 crash-leader:1 roll-back:1 upgrade:2 raise-level:1 try-survives:1' \
    --replay 'sites,secret,from-release upgrade:1 upgrade:2 takeover:1 raise-level:1 restore:1' \
    --replay 'init,tls,pinned,from-release upgrade:1 upgrade:2 raise-level:1 move:1 rotate-authority:1 restore-elsewhere:1'

step "the examples of $(newest_release), from git history, with today's library"
examples=target/released/examples
rm -rf "$examples"
mkdir -p "$examples"
git archive "$(newest_release):examples" | tar -x --touch -C "$examples"
sed -i 's|"\.\./raft/library"|"../../../raft/library"|' "$examples/Cargo.toml"
CARGO_INCREMENTAL=0 cargo test --manifest-path "$examples/Cargo.toml" --target-dir target/examples

if [ -x ../shared/released/check ]; then
    step "data, flags and users' programs of the released versions"
    # Those programs reuse this project's built dependencies. The check `wheel` runs the Python program.
    for part in open flags mixed formed roles histories library; do
        CHECK_TARGET=$PWD/target ../shared/released/check $part --raft target/debug/raft
    done
fi
