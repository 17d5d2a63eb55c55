step "instructions of small requests"
debian valgrind
tools/benches/run.py instructions
