# paths: behavioral_tests/crosscheck/* tools/linearizability/src/*

build
package=(--locked --manifest-path behavioral_tests/crosscheck/Cargo.toml --target-dir target/crosscheck)

step "our linearizability checker beside Porcupine"
env -C behavioral_tests/crosscheck cargo fmt --check
cargo run "${package[@]}" -- "$PWD/target/debug/raft"

defer step "lints of that comparison"
defer cargo clippy "${package[@]}" -- -D warnings
