build
package=(--locked --manifest-path behavioral_tests/crosscheck/Cargo.toml --target-dir target/crosscheck)

step "our linearizability checker beside Porcupine"
env -C behavioral_tests/crosscheck cargo fmt --check
cargo run "${package[@]}" -- "$PWD/target/debug/raft"

step "lints of that comparison"
cargo clippy "${package[@]}" -- -D warnings
