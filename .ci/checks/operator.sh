released=$(released_program)
build

# Fixed steps, since those of a seed change whenever the operator learns another one.
step "the manual's procedures on clusters with a history"
target/debug/random_operator --raft target/debug/raft --release "$released" --jobs 3 \
    --replay 'sites,secret takeover:1 restore:2 force:3 return:5' \
    --replay 'witness,users,from-release upgrade:2 raise-level:1 replace-password:1 misconfigure:1 archive:1 kill:1 replace:2 restore:3 drill:1' \
    --replay 'init,open,pinned add:1 move:2 lose-disk:3 repair:1 recover:2 remove:1'

if is_night; then
    build_optimized_program
    step "an hour of the random operator"
    target/debug/random_operator --raft target/optimized/raft --release "$released" --seeds "$(seeds 10000)" --minutes 60 --jobs 6
fi
