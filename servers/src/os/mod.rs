//! The operating system: its [clocks](clock), the [log](mod@log), [threads] and their [panics], and calls that only Linux has,
//! with fallbacks for macOS. The `os` modules of other packages follow [`is_linux`], too.
//!
//! Syncs need no fallback: on macOS, the standard library's are `F_FULLFSYNC`.

#![allow(clippy::disallowed_methods, reason = "settings of the system, no data")]
#![cfg_attr(not(target_os = "linux"), expect(unused_variables, reason = "only Linux uses some"))]

pub mod cgroups;
pub mod clock;
pub mod lazy_timer;
pub mod log;
pub mod panics;
pub mod polled_file;
pub mod pool;
pub mod threads;

use std::io;
use std::num::NonZeroU64;
use std::os::fd::AsFd;
use std::os::unix::net::SocketAddr;
use std::path::Path;
use std::sync::LazyLock;
use std::time::Duration;

#[cfg(target_os = "linux")]
use rustix::fs::{IFlags, ioctl_getflags, ioctl_setflags};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use rustix::time::ClockId;

/// If this variable is 1, a debug build uses the fallbacks on Linux, so that tests reach them. It
/// does not begin with `RAFT_`, since it is no setting of a node.
pub const PORTABLE_VARIABLE: &str = "PORTABLE_RAFT";

/// Returns whether to use what only Linux has. A constant in release builds.
#[inline]
pub fn is_linux() -> bool {
    static IS_FORCED: LazyLock<bool> =
        LazyLock::new(|| std::env::var_os(PORTABLE_VARIABLE).is_some_and(|value| value == "1"));
    cfg!(target_os = "linux") && !(cfg!(debug_assertions) && *IS_FORCED)
}

/// Reads a file of `/proc` or `/sys`. Other systems have none.
pub fn kernel_file(path: impl AsRef<Path>) -> Option<String> {
    is_linux().then(|| std::fs::read_to_string(path).ok())?
}

/// Like [`kernel_file`], for a file that is read periodically: it [stays open](polled_file).
pub fn polled_kernel_file(path: impl AsRef<Path>) -> Option<String> {
    is_linux().then(|| polled_file::read(path))?
}

/// Returns the name of this host.
pub fn host_name() -> String {
    rustix::system::uname().nodename().to_string_lossy().into_owned()
}

/// Returns the address of a Unix socket in the abstract namespace, which only Linux has.
pub fn abstract_socket(name: &[u8]) -> io::Result<SocketAddr> {
    #[cfg(target_os = "linux")]
    if is_linux() {
        use std::os::linux::net::SocketAddrExt;
        return SocketAddr::from_abstract_name(name);
    }
    Err(io::ErrorKind::Unsupported.into())
}

/// Returns whether a process that this one may inspect has a deleted file open that had this
/// canonical path. Reads the descriptors of all processes, so it is slow. Other systems cannot tell.
pub(crate) fn is_open_though_deleted(path: &Path) -> bool {
    let mut deleted = path.as_os_str().to_owned();
    deleted.push(" (deleted)"); // proc_pid_fd(5)
    let entries = |directory: &Path| directory.read_dir().into_iter().flatten().flatten();
    is_linux()
        && entries(Path::new("/proc"))
            .filter(|entry| entry.file_name().to_str().is_some_and(|it| it.parse::<u32>().is_ok()))
            .flat_map(|process| entries(&process.path().join("fd")))
            .any(|descriptor| descriptor.path().read_link().is_ok_and(|file| file == deleted))
}

/// Raises the limit of open files on macOS, where it starts at 256: too few for a process that
/// holds both ends of a cluster's connections.
pub fn raise_low_file_limit() {
    const OPEN_MAX: u64 = 10_240; // macOS may refuse more, whatever the hard limit is
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let wanted = maximum.map_or(OPEN_MAX, |maximum| maximum.min(OPEN_MAX));
    if !is_linux() && current.is_some_and(|current| current < wanted) {
        // After a refusal, the call that lacks a descriptor reports it.
        let _ = setrlimit(Resource::Nofile, Rlimit { current: Some(wanted), maximum });
    }
}

/// Returns the monotonic clock that continues while the machine sleeps, as leases require.
pub(crate) fn clock_with_sleep() -> ClockId {
    #[cfg(target_os = "linux")]
    if is_linux() {
        return ClockId::Boottime;
    }
    ClockId::Monotonic // on macOS it continues, unlike `Instant`'s clock (clock_gettime(3))
}

/// Makes a connection fail once data stays unacknowledged for this long. Other systems keep their
/// own, longer timeout.
pub fn limit_unacknowledged(socket: impl AsFd, limit: Duration) -> io::Result<()> {
    #[cfg(target_os = "linux")]
    if is_linux() {
        rustix::net::sockopt::set_tcp_user_timeout(socket, limit.as_millis() as u32)?;
    }
    Ok(())
}

/// Returns the flag of `open` that bypasses the page cache, if there is one.
pub(crate) fn direct_flag() -> Option<i32> {
    #[cfg(target_os = "linux")]
    if is_linux() {
        return Some(rustix::fs::OFlags::DIRECT.bits().cast_signed());
    }
    None
}

/// Extends a file by allocated space that reads as zeros. Unsupported on macOS, where rustix would
/// allocate `offset` bytes too many.
pub(crate) fn allocate(file: impl AsFd, offset: u64, length: u64) -> io::Result<()> {
    if !is_linux() {
        return Err(io::ErrorKind::Unsupported.into());
    }
    Ok(rustix::fs::fallocate(file, rustix::fs::FallocateFlags::empty(), offset, length)?)
}

/// Advises the system to drop a range of a file from the page cache.
pub(crate) fn uncache(file: impl AsFd, offset: u64, length: NonZeroU64) {
    #[cfg(target_os = "linux")]
    if is_linux() {
        let _ = rustix::fs::fadvise(file, offset, Some(length), rustix::fs::Advice::DontNeed);
    }
}

/// Advises the system to send a range that was just written to the disk, and does not wait for that.
pub fn start_writeback(file: impl AsFd, offset: u64, length: u64) {
    // Linux cannot drop dirty pages, and starts to write them instead.
    NonZeroU64::new(length).into_iter().for_each(|length| uncache(&file, offset, length));
}

/// Asks the file system to overwrite a file in place, which is only possible while the file is
/// empty. btrfs then keeps no checksums of the file; the log and the superblock have their own.
/// Other file systems do so anyway, or refuse.
pub(crate) fn disable_copy_on_write(file: impl AsFd) {
    #[cfg(target_os = "linux")]
    if is_linux()
        && let Ok(flags) = ioctl_getflags(&file)
    {
        const UNCOMPRESSED: IFlags = IFlags::from_bits_retain(0x400); // FS_NOCOMP_FL
        let compression = IFlags::COMPRESSED | UNCOMPRESSED;
        // Files inherit the flags of their directory, and btrfs cannot change directly from one to
        // the other.
        if flags.intersects(compression) {
            let _ = ioctl_setflags(&file, flags.difference(compression));
        }
        let _ = ioctl_setflags(&file, flags.difference(compression) | IFlags::NOCOW);
    }
}

/// Returns whether [`disable_copy_on_write`] has taken effect.
pub(crate) fn is_copy_on_write_disabled(file: impl AsFd) -> bool {
    #[cfg(target_os = "linux")]
    if is_linux() {
        return ioctl_getflags(file).is_ok_and(|flags| flags.contains(IFlags::NOCOW));
    }
    false
}
