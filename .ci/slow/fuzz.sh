# packages: unit_tests
# paths: unit_tests/fuzz/*

step "fuzz targets compile"
debian g++
cargo check -q --manifest-path unit_tests/fuzz/Cargo.toml --locked --target-dir target
