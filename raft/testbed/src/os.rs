//! Watches processes: with the calls of Linux, or with fallbacks for macOS.

use std::net::SocketAddr;
#[cfg(target_os = "linux")]
use std::os::fd::OwnedFd;
use std::process::Command;
use std::time::{Duration, Instant};
use std::{fs, io, thread};

use rustix::io::Errno;
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, getpid, getppid, kill_process, waitid};
#[cfg(target_os = "linux")]
use servers::os::is_linux;

const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A process. Unlike its id, this does not come to mean another one.
#[derive(Debug)]
pub struct ProcessHandle(Identity);

#[derive(Debug)]
enum Identity {
    #[cfg(target_os = "linux")]
    Descriptor(OwnedFd),
    /// A child keeps its id until this process waits for it.
    Child(Pid),
    /// Any other process, with its start time.
    Started(Pid, String),
}

impl ProcessHandle {
    /// Fails if there is no such process.
    pub fn open(id: u32) -> io::Result<ProcessHandle> {
        let pid = i32::try_from(id).ok().and_then(Pid::from_raw).ok_or(Errno::SRCH)?;
        #[cfg(target_os = "linux")]
        if is_linux() {
            let process = rustix::process::pidfd_open(pid, rustix::process::PidfdFlags::empty())?;
            return Ok(ProcessHandle(Identity::Descriptor(process)));
        }
        Ok(ProcessHandle(match has_child_exited(pid) {
            Ok(_) => Identity::Child(pid),
            Err(_) => Identity::Started(pid, start_time(pid)?.ok_or(Errno::SRCH)?),
        }))
    }

    /// Sends a signal. Fails if the process is gone.
    pub fn signal(&self, signal: Signal) -> io::Result<()> {
        let sent = match &self.0 {
            #[cfg(target_os = "linux")]
            Identity::Descriptor(process) => rustix::process::pidfd_send_signal(process, signal),
            Identity::Started(pid, at) if start_time(*pid)?.as_ref() != Some(at) => {
                Err(Errno::SRCH)
            }
            Identity::Child(pid) | Identity::Started(pid, _) => kill_process(*pid, signal),
        };
        Ok(sent?)
    }

    /// Waits until the process has exited. Returns whether it did in time.
    pub fn ends_within(&self, timeout: Duration) -> bool {
        match &self.0 {
            #[cfg(target_os = "linux")]
            Identity::Descriptor(process) => crate::guard::ends_within(process, timeout),
            Identity::Child(pid) => poll(timeout, || has_child_exited(*pid).unwrap_or(true)),
            Identity::Started(pid, at) => {
                poll(timeout, || start_time(*pid).is_ok_and(|now| now.as_ref() != Some(at)))
            }
        }
    }
}

fn poll(timeout: Duration, is_done: impl Fn() -> bool) -> bool {
    let start = Instant::now();
    while !is_done() {
        if start.elapsed() >= timeout {
            return false;
        }
        thread::sleep(POLL_INTERVAL);
    }
    true
}

fn has_child_exited(pid: Pid) -> io::Result<bool> {
    let options = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
    // macOS also reports stopped children.
    Ok(waitid(WaitId::Pid(pid), options)?.is_some_and(|status| !status.stopped()))
}

/// Returns when a process started, or `None` if it is gone or a zombie.
fn start_time(pid: Pid) -> io::Result<Option<String>> {
    let row = ps(Some(pid.as_raw_pid().cast_unsigned()), &["state", "lstart"])?.pop();
    Ok(row.filter(|row| !row[0].starts_with('Z')).map(|row| row[1..].join(" ")))
}

/// Returns the words that `ps` prints in these columns: a row for this process, if it exists, or
/// for each one.
pub fn ps(id: Option<u32>, columns: &[&str]) -> io::Result<Vec<Vec<String>>> {
    let mut command = Command::new("/bin/ps"); // whatever PATH is
    command.env("LC_ALL", "C").env("TZ", "UTC").arg("-ww");
    match id {
        Some(id) => command.arg("-p").arg(id.to_string()),
        None => command.arg("-A"),
    };
    for column in columns {
        command.arg("-o").arg(format!("{column}="));
    }
    let output = command.output()?;
    let words = |line: &str| Vec::from_iter(line.split_whitespace().map(str::to_owned));
    let text = String::from_utf8_lossy(&output.stdout);
    Ok(text.lines().map(words).filter(|row| row.len() >= columns.len()).collect())
}

/// Has this process killed when its present parent exits. The fallback cannot act while this process
/// is stopped.
pub(crate) fn kill_when_orphaned() -> io::Result<()> {
    #[cfg(target_os = "linux")]
    if is_linux() {
        return Ok(rustix::process::set_parent_process_death_signal(Some(Signal::KILL))?);
    }
    let parent = getppid();
    let watch = move || {
        poll(Duration::MAX, || getppid() != parent);
        kill_process(getpid(), Signal::KILL)
    };
    thread::Builder::new().name("parent-watch".into()).spawn(watch).map(drop)
}

/// Returns the inode of the socket at the other end of a TCP connection within 127.0.0.1. It uses
/// sock_diag(7), since reading `/proc/net/tcp` takes long enough to delay elections.
#[cfg(target_os = "linux")]
pub(crate) fn peer_socket_inode(own: SocketAddr, other: SocketAddr) -> Option<u32> {
    use rustix::net::{AddressFamily, SocketFlags, SocketType, netlink, socket_with};

    const SOCK_DIAG_BY_FAMILY: [u8; 2] = 20_u16.to_ne_bytes();
    const NLM_F_REQUEST: [u8; 2] = 1_u16.to_ne_bytes();
    const LOOPBACK: [u8; 16] = (0x7f00_0001_u128 << 96).to_be_bytes();
    let request = [
        &72_u32.to_ne_bytes()[..], // length
        &SOCK_DIAG_BY_FAMILY,
        &NLM_F_REQUEST,
        &[0; 8],       // sequence number and sender
        &[2, 6, 0, 0], // IPv4, TCP
        &[0xff; 4],    // any state
        &other.port().to_be_bytes(),
        &own.port().to_be_bytes(),
        &LOOPBACK,
        &LOOPBACK,
        &[0; 4],    // any interface
        &[0xff; 8], // no cookie
    ];
    let (family, protocol) = (AddressFamily::NETLINK, Some(netlink::SOCK_DIAG));
    let kernel = socket_with(family, SocketType::DGRAM, SocketFlags::CLOEXEC, protocol).ok()?;
    rustix::io::write(&kernel, &request.concat()).ok()?;
    let mut reply = [0; 88]; // the header and `inet_diag_msg`, which ends with the inode
    rustix::io::read(&kernel, &mut reply).ok()?;
    let inode = u32::from_ne_bytes(*reply.last_chunk()?); // 0 once it is closed
    (reply[4..6] == SOCK_DIAG_BY_FAMILY && inode != 0).then_some(inode)
}

#[cfg(not(target_os = "linux"))]
pub(crate) fn peer_socket_inode(_: SocketAddr, _: SocketAddr) -> Option<u32> {
    None
}

/// Returns the inodes of a process's sockets, on Linux.
pub(crate) fn sockets(pid: u32) -> impl Iterator<Item = u32> {
    fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().filter_map(|file| {
        let target = fs::read_link(file.ok()?.path()).ok()?;
        target.to_str()?.strip_prefix("socket:[")?.strip_suffix(']')?.parse().ok()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reused_id_gets_no_signal_and_a_zombie_has_ended() {
        let mut child = Command::new("sleep").arg("60").spawn().unwrap();
        let pid = Pid::from_child(&child);
        let started = |at| ProcessHandle(Identity::Started(pid, at));
        let present = started(start_time(pid).unwrap().unwrap());
        let former = started("earlier".into());
        assert!(former.signal(Signal::KILL).is_err() && former.ends_within(Duration::ZERO));
        assert!(!present.ends_within(POLL_INTERVAL));
        present.signal(Signal::KILL).unwrap();
        assert!(present.ends_within(Duration::from_secs(30)));
        child.wait().unwrap();
    }
}
