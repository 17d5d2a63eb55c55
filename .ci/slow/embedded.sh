step "process tests again, with an application of the library in the place of \`raft serve\`"
ignored_tests --test processes | grep '::embedded::.* slow$' | run_ignored cargo test --test processes
