debian procps perl
build --workspace

# This is also the only run of the quick tests in the packages that are no default members.
step "the quick tests of all packages, with the fallbacks for systems other than Linux"
PORTABLE_RAFT=1 nextest --workspace
