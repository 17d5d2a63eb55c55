# packages: behavioral_tests
# tests: directories paper processes redis rules server storage store transport wire
# paths: behavioral_tests/defects/* unit_tests/scripts/* unit_tests/tests/frozen/*

build

step "six seeded defects, turn $TURN"
# Incremental, since it builds nearly the same sources again and again.
env -u CARGO_INCREMENTAL target/debug/mutations --sample 6 --turn "$TURN"
