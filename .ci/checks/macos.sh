step "toolchain for macOS"
target=aarch64-apple-darwin
version=1.96.0 # conda-forge has no newer standard library for that target
folder=$PWD/target/macos

# Without their dependencies, which are a second C toolchain.
conda macos/rust --no-deps "rust=$version" "rust-std-$(rustc --print host-tuple)=$version" "rust-std-$target=$version"

# The C compiler's stub only lists the headers of one file, by which Lua's build finds the source.
cat >"$folder/cc" <<'END'
#!/usr/bin/env bash
case $1 in -E | "-?") exec cc "$@" ;; esac # these probes would take the stub for MSVC
while [ $# -gt 1 ]; do
    [ "$1" != -o ] || object=$2
    shift
done
[[ $1 != */lua-src*/lapi.c ]] || cc -MM -MP -MF "$object.d" "$1"
END
cat >"$folder/ar" <<'END'
#!/bin/sh
echo '!<arch>' >"$2"
END
# What the code uses of later versions is unstable in this one.
cat >"$folder/with-features" <<'END'
#!/bin/sh
RUSTC_BOOTSTRAP=1 exec "$@" -A unused-features '-Zcrate-attr=feature(bool_to_result, result_option_map_or_default)'
END
chmod +x "$folder/cc" "$folder/ar" "$folder/with-features"

step "type check for macOS, which links nothing and compiles no C"
env "PATH=$folder/rust/bin:$PATH" "TARGET_CC=$folder/cc" "TARGET_AR=$folder/ar" RUSTFLAGS="-D warnings" CARGO_INCREMENTAL=0 \
    "RUSTC_WORKSPACE_WRAPPER=$folder/with-features" \
    cargo check --locked --ignore-rust-version --workspace --exclude beside-openraft "$(size --bins --all-targets)" --keep-going --target "$target" --target-dir "$folder"
