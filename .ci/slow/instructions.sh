step "instructions of small requests"
debian valgrind
behavioral_tests/benches/instructions.py
