# paths: behavioral_tests/api/* behavioral_tests/*.py languages/python/pinned.txt

step "the tool that checks the public API, and lints of the other Python scripts"
lint_python behavioral_tests/api
env -C behavioral_tests/api "$PWD/target/linters/bin/python" -m mypy
target/linters/bin/ruff check --no-cache behavioral_tests
behavioral_tests/api/test_check.py
