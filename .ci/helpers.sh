# Functions for the checks in .ci/gate and .ci/slow.

# Prints the CPU time in seconds of the commands that this shell has waited for.
cpu_seconds() { awk -v ticks="$(getconf CLK_TCK)" '{ print int(($16 + $17) / ticks) }' "/proc/$$/stat"; }

# Starts a step with this title. Its time is printed when it ends.
step() {
    end_step
    step_title=$1 step_start=$SECONDS step_cpu=$(cpu_seconds)
    printf '\n== %s\n' "$1"
}
end_step() {
    [ -z "${step_title:-}" ] || echo "-- $((SECONDS - step_start)) s, $(($(cpu_seconds) - step_cpu)) s of CPU: $step_title"
}
trap end_step EXIT

fail() {
    echo "$0: $1" >&2
    exit 1
}

# Builds the tests and the programs in target/debug.
build() {
    step "build"
    cargo test --locked --no-run
}

# ignored_tests CARGO_ARGUMENT...: prints "NAME REASON" for each ignored test. libtest shows a reason only when it skips the test.
ignored_tests() {
    cargo test "$@" -- --ignored --list | sed -n 's/: test$//p' | xargs -r cargo test "$@" -- --exact |
        sed -n 's/^test \([^ ]*\) .*\.\.\. ignored,\?/\1/p'
}

# run_ignored CARGO_COMMAND...: runs the tests in the lines of `ignored_tests` that it reads.
# Tests of `raft bench` run after the others, which would time out while they saturate the cores and the disk.
run_ignored() {
    local name tests=() benchmarks=()
    while read -r name _; do
        if [[ $name = program::bench::* ]]; then benchmarks+=("$name"); else tests+=("$name"); fi
    done
    [ ${#tests[@]} -gt 0 ] || fail "found no tests to run"
    "$@" --no-fail-fast -- --ignored --exact "${tests[@]}"
    [ ${#benchmarks[@]} -eq 0 ] || "$@" --no-fail-fast -- --ignored --exact "${benchmarks[@]}"
}

as_root() {
    if [ "$(id -u)" -eq 0 ]; then
        "$@"
    else
        echo "Running with sudo: $*"
        sudo --preserve-env env "PATH=$PATH:/usr/sbin:/sbin" "HOME=$HOME" "$@"
    fi
}

# Installs those of these Debian packages that are missing.
debian() {
    local package missing=()
    for package in "$@"; do
        [ "$(dpkg-query -W -f '${db:Status-Status}' "$package" 2>/dev/null)" = installed ] || missing+=("$package")
    done
    [ ${#missing[@]} -gt 0 ] || return 0
    echo "Installing system-wide with apt-get: ${missing[*]}"
    as_root apt-get update -q
    as_root env DEBIAN_FRONTEND=noninteractive apt-get install -q -y --no-install-recommends "${missing[@]}"
    for package in "${missing[@]}"; do
        if [[ -d /run/systemd/system && $package =~ ^(prometheus|redis-server|haproxy|nutcracker) ]]; then
            echo "Disabling the service $package that this has installed: the tests start their own"
            as_root systemctl disable --now "$package"
        fi
    done
}

# conda DIRECTORY PACKAGE=VERSION...: installs from conda-forge into target/DIRECTORY, unless it has exactly these.
conda() {
    local prefix=$PWD/target/${1:?} packages=("${@:2}")
    [ "$(cat "$prefix/pinned" 2>/dev/null)" != "${packages[*]}" ] || return 0
    command -v micromamba >/dev/null || fail "needs micromamba, to install ${packages[*]}"
    echo "Installing into target/$1 from conda-forge: ${packages[*]}"
    rm -rf "$prefix"
    micromamba create -q -y -p "$prefix" -c conda-forge "${packages[@]}"
    echo "${packages[*]}" >"$prefix/pinned"
}

# Puts Node.js 26 on the PATH, unless that or a newer version is there.
nodejs() {
    if ! command -v npm >/dev/null || [ "$(node -p 'parseInt(process.versions.node)')" -lt 26 ]; then
        conda node nodejs=26
        PATH=$PWD/target/node/bin:$PATH
    fi
}

# pypi DIRECTORY ARGUMENT...: runs `pip install` in the virtual environment target/DIRECTORY.
pypi() {
    debian python3-venv
    echo "Installing into target/$1 from PyPI: ${*:2}"
    [ -x "target/$1/bin/python" ] || python3 -m venv "target/$1"
    "target/$1/bin/python" -m pip install -q --disable-pip-version-check "${@:2}"
}

# Runs ruff in this directory. Leaves ruff and mypy in target/linters.
lint_python() {
    pypi linters -c languages/python/pinned.txt mypy ruff
    env -C "$1" "$PWD/target/linters/bin/ruff" check --no-cache .
    env -C "$1" "$PWD/target/linters/bin/ruff" format --no-cache --check .
}

newest_release() { echo 0c02839d; }

build_version() {
    local source=target/released/source
    step "build of the released version $1"
    git cat-file -e "$1^{commit}" 2>/dev/null ||
        fail "commit $1 is not in this clone. If the clone is shallow, run: git fetch --unshallow"
    rm -rf "$source"
    mkdir -p "$source" "target/released/$1"
    # With the commit's own timestamps, Cargo would reuse what it has built of another version.
    git archive "$1" | tar -x --touch -C "$source"
    (cd "$source" && cargo build --locked --bin raft --target-dir ../build)
    mv target/released/build/debug/raft "target/released/$1/raft"
}

# Sets $released to the directory with the programs of these versions. The maintainers keep them next
# to the clone, with further checks.
find_released() {
    local version
    released=$PWD/../shared/released
    [ ! -x "$released/check" ] || return 0
    released=$PWD/target/released
    for version in "$@"; do
        [ -x "$released/$version/raft" ] || build_version "$version"
    done
}
