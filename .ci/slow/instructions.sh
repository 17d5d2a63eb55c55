step "instructions of small requests"
debian valgrind
behavioral_tests/benches/run.py instructions
