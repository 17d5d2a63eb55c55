build

step "the directed deploys of an application in Rust"
behavioral_tests/deploys/run.py --rust target/debug/ledger --directed
