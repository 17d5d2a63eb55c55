package=$PWD/raft/python
tools=$PWD/target/linters/bin
work=$PWD/target/python

step "lints of the Python package"
lint_python raft/python
test_packages=(-c raft/python/pinned.txt fastapi freezegun pytest uvicorn)
pypi linters "${test_packages[@]}" redis
env -C "$package" "$tools/mypy" --strict --cache-dir "$work/mypy"
env -C "$package" cargo fmt --check
conda tools/licences cargo-deny=0.19.0
target/tools/licences/bin/cargo-deny --locked --manifest-path "$package/Cargo.toml" \
    check --config deny.toml --allow license-not-encountered licenses sources

step "the wheel, without optimization"
rm -rf "$work/dist" "$work/venv"
pypi python/venv "${test_packages[@]}"
"$work/venv/bin/pip" wheel --no-deps --wheel-dir "$work/dist" \
    -C profile=dev -C "maturin.build-args=--target-dir '$work/build'" "$package"
"$work/venv/bin/pip" install --no-index "$work"/dist/*.whl

step "tests of the installed wheel"
debian faketime
# From another directory, so that nothing imports the package's source.
env -C "$work" PYTHONDONTWRITEBYTECODE=1 venv/bin/pytest -q -p no:cacheprovider "$package/tests"

step "tests of values and modules on the newest Python"
conda python/newest python=3.15.1 pip
"$work/newest/bin/python" -m pip install -q "${test_packages[@]}"
"$work/newest/bin/python" -m pip install -q --no-index --force-reinstall "$work"/dist/*.whl
env -C "$work" PYTHONDONTWRITEBYTECODE=1 newest/bin/pytest -q -p no:cacheprovider "$package"/tests/test_{values,modules}.py

step "the directed deploys of an application"
behavioral_tests/deploys/run.py --python "$work/venv/bin/python" --directed

if [ -x ../shared/released/check ]; then
    step "data and a user's program of the released Python package"
    RAFT_PYTHON=$work/venv/bin/python ../shared/released/check python --raft "$work/venv/bin/raft"
fi

step "lints of the Python extension"
cargo clippy --manifest-path "$package/Cargo.toml" --target-dir "$work/build" --locked -- -D warnings
