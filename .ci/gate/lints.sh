step "clippy, and the public API compared with the released one"
behavioral_tests/api/check.py clippy --workspace --all-targets -- -D warnings
