# shellcheck shell=bash disable=SC2034
# What deploy/package and deploy/release share. Both run in the root of the checkout.

# The oldest glibc that the packages run on, and the wheel's tag for it.
glibc=2.17
wheel_policy=manylinux_${glibc/./_}

# The program's package is `raft` in the repository, but on crates.io that is a different project.
registry_name=raft-kv

version=$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml)
profile=${PROFILE:-release}
arch=${ARCH:-$(uname -m)}
target=$arch-unknown-linux-gnu
target_dir=$(realpath -m "${CARGO_TARGET_DIR:-target}")
source=$target_dir/package-source
tools=$PWD/target/package-tools

fail() {
    echo "$0: $1" >&2
    exit "${2:-1}"
}

declare -A debian_names=([x86_64]=amd64 [aarch64]=arm64)
[ -n "${debian_names[$arch]:-}" ] || fail "there are packages only for x86_64 and aarch64, not for $arch" 2

is_native() { [ "$arch" = "$(uname -m)" ]; }

# Where QEMU finds the C library of another processor: in Debian's libc6-*-cross.
export QEMU_LD_PREFIX=${QEMU_LD_PREFIX:-/usr/$arch-linux-gnu}

# Puts the tools of deploy/tools.txt on the PATH.
use_tools() {
    if ! cmp -s deploy/tools.txt "$tools/tools.txt"; then
        echo "Installing deploy/tools.txt from PyPI into $tools" >&2
        python3 -m venv --clear "$tools"
        "$tools/bin/pip" install --quiet --disable-pip-version-check --requirement deploy/tools.txt
        cp deploy/tools.txt "$tools/"
    fi
    [[ $PATH = "$tools/bin:"* ]] || PATH=$tools/bin:$PATH
}

# Makes Cargo compile C and link with Zig, which has the headers and symbols of every glibc for both processors.
use_portable_toolchain() {
    local compiler=$tools/bin/$arch-glibc-$glibc-cc name=${target//-/_}
    use_tools
    printf '#!/bin/sh\nexec cargo-zigbuild zig cc -- -target %s "$@"\n' "$arch-linux-gnu.$glibc" |
        install /dev/stdin "$compiler"
    export "CC_$name=$compiler" "CARGO_TARGET_${name^^}_LINKER=$compiler"
}

# Prints the newest version of glibc whose symbols a binary uses.
needed_glibc() {
    readelf --wide --version-info "$1" | sed -n 's/.*Name: GLIBC_\([0-9.]*\) .*/\1/p' | sort -V | tail -n 1
}

needed_libraries() { readelf --dynamic "$1" | sed -n 's/.*(NEEDED).*\[\(.*\)\]/\1/p'; }

# Fails unless a binary is for $arch, and needs nothing but glibc $glibc.
check_portable() {
    local -A machines=([x86_64]=X86-64 [aarch64]=AArch64)
    local needed library
    [[ $(LC_ALL=C readelf --file-header "$1") = *"${machines[$arch]}"* ]] || fail "$1 is not built for $arch"
    needed=$(needed_glibc "$1")
    printf '%s\n' "$needed" "$glibc" | sort -V --check=quiet || fail "$1 needs glibc $needed, which is newer than $glibc"
    for library in $(needed_libraries "$1"); do
        [[ $library =~ ^(lib(c|dl|m|pthread|rt|util)|ld-linux-.*)\.so\.[0-9]$ ]] || fail "$1 needs $library, which is no part of glibc"
    done
    [[ ! $(readelf --dynamic "$1") =~ \((RPATH|RUNPATH)\) ]] || fail "$1 looks for libraries in a directory of the build"
}

# Copies the tracked files to $source, with what only registries need: the program's name there, and $REPOSITORY_URL.
# The path and the timestamps are always the same, so that Cargo can reuse its builds.
export_source() {
    rm -rf "$source"
    mkdir -p "$source"
    git -c "safe.directory=$PWD" ls-files -z | tar --null --files-from - --ignore-failed-read -c | tar -x --no-same-owner -C "$source"
    sed -i "/^\[\[\?package\]/{n;s/^name = \"raft\"/name = \"$registry_name\"/}" "$source"/{raft/Cargo.toml,Cargo.lock}
    [ -n "${REPOSITORY_URL:-}" ] || return 0
    find "$source" -name Cargo.toml -exec sed -i "/^\[package\]/a repository = \"$REPOSITORY_URL\"" {} +
    printf '\n[project.urls]\nRepository = "%s"\nChangelog = "%s"\n' "$REPOSITORY_URL" "$REPOSITORY_URL/blob/v$version/CHANGELOG.md" \
        >>"$source/raft/python/pyproject.toml"
}

# Prints the names of the packages in $source that go to the registry.
public_crates() {
    cargo metadata --quiet --no-deps --format-version 1 --manifest-path "$source/Cargo.toml" |
        jq -r '.packages[] | select(.publish != []) | .name'
}
