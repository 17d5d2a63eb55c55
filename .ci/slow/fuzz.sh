step "fuzz targets compile"
# Nothing is linked, so libFuzzer itself need not be compiled.
CUSTOM_LIBFUZZER_PATH=/dev/null cargo check -q --manifest-path unit_tests/fuzz/Cargo.toml --locked --target-dir target
