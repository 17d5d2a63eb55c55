step "no slow check is recorded as failed"
# The hosted workflow replaces the file, so this reads the committed one.
failed=$(git show HEAD:.ci/passed | sed -n 's/ failed$//p' | xargs)
[ -z "$failed" ] || fail "the committed .ci/passed records as failed: $failed. Fix that, run '.ci/run $failed', and commit the file"
