# Functions for the checks in .ci/checks.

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

is_night() { [ -n "${NIGHT_SEED:-}" ]; }

# size USUAL NIGHT: prints the size of a run, which is larger at night.
size() { if is_night; then echo "$2"; else echo "$1"; fi; }

# Each night has seeds of its own.
first_seed() { echo "${NIGHT_SEED:-1}"; }

# Prints a range of this many seeds.
seeds() { echo "$(first_seed)..$(($(first_seed) + $1))"; }

# Builds the tests and the programs in target/debug. Arguments go to Cargo.
build() {
    step "build"
    cargo test --locked --no-run "$@"
}

# With the arguments of tools/benches/instructions.py, so that the check `instructions` uses the same build.
build_optimized_program() {
    step "optimized build of the program"
    cargo build --locked --profile optimized -p raft -p raft-servers --features rustix/use-libc --bin raft
}

install_nextest() {
    command -v cargo-nextest >/dev/null && return
    conda tools/nextest cargo-nextest=0.9.132
    PATH=$PWD/target/tools/nextest/bin:$PATH
}

# Runs tests as .config/nextest.toml says.
nextest() {
    install_nextest
    cargo nextest run --locked "$@"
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
        if [[ -d /run/systemd/system && $package =~ ^(prometheus|redis-server|haproxy) ]]; then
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

# Prints the path of the newest release's program. The maintainers keep it next to the clone; others build it once.
released_program() {
    local version source=target/released/source
    version=$(newest_release)
    if [ -x "../shared/released/$version/raft" ]; then
        realpath "../shared/released/$version/raft"
        return
    fi
    if [ ! -x "target/released/$version/raft" ]; then
        git cat-file -e "$version^{commit}" 2>/dev/null ||
            fail "commit $version is not in this clone. If the clone is shallow, run: git fetch --unshallow"
        rm -rf "$source"
        mkdir -p "$source" "target/released/$version"
        # With the commit's own timestamps, Cargo would reuse what it has built of another version.
        git archive "$version" | tar -x --touch -C "$source"
        env -C "$source" cargo build --locked --bin raft --target-dir ../build
        mv target/released/build/debug/raft "target/released/$version/raft"
    fi
    realpath "target/released/$version/raft"
}
