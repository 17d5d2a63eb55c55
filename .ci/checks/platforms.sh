folder=$PWD/target/platforms
arm_root=$folder/glibc/aarch64-conda-linux-gnu/sysroot

step "tools for the packages and for ARM64"
debian debhelper lintian jq buildah busybox-static ca-certificates tzdata python3-venv qemu-user binutils-aarch64-linux-gnu
conda platforms/helm kubernetes-helm=4.2.0
# Each has glibc 2.17, the oldest that the packages claim.
conda platforms/glibc --no-deps sysroot_linux-64=2.17 sysroot_linux-aarch64=2.17

# conda-forge has no standard library for ARM64 that is newer than 1.94. So that processor gets this compiler, with the
# features that the code needs from later versions, and it tells Cargo that it is 1.100.
conda platforms/rust --no-deps rust=1.94.0 rust-std-{x86_64,aarch64}-unknown-linux-gnu=1.94.0
cat >"$folder/rustc" <<'END'
#!/usr/bin/env bash
rustc=${0%/*}/rust/bin/rustc
[ "$*" != -vV ] || { "$rustc" -vV | sed 's/^release: 1.94/release: 1.100/' && exit; }
case ${CARGO_PKG_NAME:-} in
raft*) features=if_let_guard,cfg_select,cold_path,atomic_try_update,push_mut,bool_to_result ;;
rustyline) features=if_let_guard,cfg_select ;;
branches) features=cold_path ;;
*) exec "$rustc" "$@" ;;
esac
RUSTC_BOOTSTRAP=1 exec "$rustc" "$@" "-Zcrate-attr=feature($features)"
END
chmod +x "$folder/rustc"

as_root rm -rf "$folder/packages"
unoptimized() {
    as_root env "PATH=$PATH:$folder/helm/bin" PROFILE=dev CARGO_INCREMENTAL=0 DPKG_DEB_COMPRESSOR_LEVEL=0 \
        "CARGO_TARGET_DIR=$folder/build" "PACKAGES=$folder/packages" REPOSITORY_URL=https://raft.example/raft "$@"
}
for_arm() { unoptimized ARCH=aarch64 "RUSTC=$folder/rustc" "CARGO_TARGET_DIR=$folder/build-arm" "QEMU_LD_PREFIX=$arm_root" "$@"; }
unpack() { tar -xOf "$folder"/packages/raft-*-linux-"$1".tar.gz ./bin/raft | install /dev/stdin "$folder/raft-$1"; }

# The workflow of a release repeats all of the dry run before it publishes anything.
if is_night; then
    step "the dry run of a release, without optimization"
    for_arm deploy/release binaries
    for each in binaries sources rehearse; do unoptimized deploy/release $each; done
    unpack x86_64
    libraries=$folder/glibc/x86_64-conda-linux-gnu/sysroot/lib64
    native="$libraries/ld-linux-x86-64.so.2 --library-path $libraries $folder/raft-x86_64"
else
    step "the tarball for ARM64, without optimization"
    for_arm deploy/package tarball
    build
    native=$PWD/target/debug/raft
fi

step "a cluster of x86-64 and emulated ARM64 nodes"
lint_python behavioral_tests/platforms
target/linters/bin/mypy --strict --cache-dir target/mypy behavioral_tests/platforms/run.py deploy/notices
unpack aarch64
behavioral_tests/platforms/run.py "$native" "qemu-aarch64 -L $arm_root $folder/raft-aarch64"
