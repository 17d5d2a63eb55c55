step "lints of the scripts and the hosted workflow"
conda tools/scripts actionlint=1.7.12 shellcheck=0.11.0
tools=$PWD/target/tools/scripts/bin
"$tools/shellcheck" .ci/run .ci/*.sh .ci/checks/*.sh docs/book examples/run learn/run \
    deploy/{build,common.sh,manual,package,publish-crates,raft-backup,release,test}
"$tools/actionlint" -shellcheck "$tools/shellcheck"
lint_python .ci
target/linters/bin/python -m mypy --strict --cache-dir target/mypy .ci/*.py
lint_python behavioral_tests/deploys
target/linters/bin/mypy --strict --cache-dir target/mypy behavioral_tests/deploys/run.py
lint_python tools
target/linters/bin/mypy --strict --cache-dir target/mypy tools/launcher tools/benches/run.py
target/linters/bin/ruff check --no-cache behavioral_tests
