//! What the program does differently on Linux and on macOS.

use std::env;

use servers::os::{is_linux, polled_file};

/// Returns the machine's RAM in bytes.
pub fn ram() -> Option<u64> {
    if !is_linux() {
        return allocator::os::physical_memory();
    }
    runtime::memory_limit::ram()
}

/// Returns the process's resident memory, in bytes. On Linux, this excludes file-backed pages (see
/// proc_pid_statm(5)).
pub fn resident_bytes() -> u64 {
    // Use `cfg!` rather than `is_linux`, so that the fallback is never forced on Linux, where it is
    // only an estimate.
    if cfg!(not(target_os = "linux")) {
        return allocator::os::memory().0;
    }
    let text = polled_file::read("/proc/self/statm").unwrap_or_default();
    let pages = |place| text.split(' ').nth(place).and_then(|it| it.parse().ok()).unwrap_or(0);
    u64::saturating_sub(pages(1), pages(2)) * rustix::param::page_size() as u64
}

/// Installs the memory and CPU gauges for `INFO` and the metrics, on systems without `/proc`.
pub fn provide_gauges() {
    if !is_linux() {
        use allocator::os::{memory, processor_time};
        admin::server::metrics::process::Gauges { memory, processor_time }.install();
    }
}

/// Returns the program that opens an address in the browser, if the user is at a desktop.
pub fn browser_command() -> Option<&'static str> {
    let is_set = |name| env::var_os(name).is_some();
    if cfg!(target_os = "macos") {
        (!is_set("SSH_CONNECTION")).then_some("open")
    } else {
        (is_set("DISPLAY") || is_set("WAYLAND_DISPLAY")).then_some("xdg-open")
    }
}
