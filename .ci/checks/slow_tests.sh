debian redis-server
build

step "the ignored tests that the profile \`gate\` selects"
nextest --profile gate --run-ignored only
