# paths: behavioral_tests/api/* behavioral_tests/*.py languages/python/pinned.txt

step "lints of the tool that checks the public API, and of the other Python scripts"
lint_python behavioral_tests/api
env -C behavioral_tests/api "$PWD/target/linters/bin/python" -m mypy
target/linters/bin/ruff check --no-cache behavioral_tests

defer step "tests of that tool"
defer behavioral_tests/api/test_check.py
