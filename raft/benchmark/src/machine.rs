//! Measures the use of the machine by the generator, by the servers, and by all other processes,
//! whose work makes a measurement worthless. Reads `/proc`, where times are in ticks of 10 ms.
//! Other systems have `ps`, which tells nothing of the whole machine, of children or of peaks.

use std::fs;
use std::io;
use std::time::{Duration, Instant};

use rustix::param::{clock_ticks_per_second, page_size};
use rustix::time::{ClockId, clock_gettime};
use servers::os::{is_linux, kernel_file};

/// Share of a core above which other work makes a measurement noisy.
pub const MAX_OTHER_CPU_SHARE: f64 = 0.15;
/// Share of the machine above which the time taken by a hypervisor makes a measurement noisy.
pub const MAX_STOLEN_CPU_SHARE: f64 = 0.04;

/// Processes that belong to a measurement, besides this one, which is the generator.
#[derive(Clone, Debug, Default)]
pub struct Processes {
    /// Processes of the measured servers.
    pub servers: Vec<u32>,
    /// Processes that are not measured, but whose work does not count as foreign either.
    pub aside: Vec<u32>,
}

/// Use of the machine between two readings. Shares are of one core: two busy cores are 2.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Usage {
    /// Share of a core used by the generator.
    pub generator: f64,
    /// Use by all servers together. `None` if none were named or one of them has ended.
    pub servers: Option<ServerUsage>,
    /// Share of a core used by processes that do not belong to the measurement.
    pub foreign: f64,
    /// Time taken by a hypervisor, as a share of the whole machine.
    pub stolen: f64,
}

/// Use by servers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ServerUsage {
    /// User and system time.
    pub cpu: Duration,
    /// Resident memory at the end, in bytes.
    pub memory: u64,
}

impl Usage {
    /// Returns whether other work took so much that the measurement should not be quoted.
    pub fn is_noisy(&self) -> bool {
        self.foreign > MAX_OTHER_CPU_SHARE || self.stolen > MAX_STOLEN_CPU_SHARE
    }
}

/// Counters of the machine and of the measurement's processes at one moment. Quick to read.
#[derive(Clone, Debug)]
pub struct Reading {
    at: Instant,
    /// Ticks of the whole machine: of processes and the kernel, without interrupts; taken by a
    /// hypervisor; and in total.
    machine: [u64; 3],
    generator: Duration,
    servers: Option<Process>,
    aside: u64,
}

impl Reading {
    /// Reads the counters.
    pub fn take(processes: &Processes) -> io::Result<Reading> {
        let time = clock_gettime(ClockId::ProcessCPUTime);
        let servers = Some(&processes.servers[..]).filter(|servers| !servers.is_empty());
        Ok(Reading {
            at: Instant::now(),
            machine: if is_linux() {
                machine(&fs::read_to_string("/proc/stat")?)
                    .ok_or_else(|| io::Error::other("/proc/stat has an unexpected format"))?
            } else {
                [0; 3]
            },
            generator: Duration::new(time.tv_sec.unsigned_abs(), time.tv_nsec as u32),
            servers: servers.and_then(Process::sum),
            aside: Process::sum(&processes.aside).unwrap_or_default().own,
        })
    }

    /// Returns the use since an earlier reading. `others` comes from [`OtherProcessTimes::since`]
    /// for the same time.
    pub fn since(&self, earlier: &Reading, others: OtherCpuShares) -> Usage {
        let seconds = (self.at - earlier.at).as_secs_f64().max(1e-9);
        let generator = self.generator.saturating_sub(earlier.generator).as_secs_f64();
        let servers = self.servers.zip(earlier.servers).map(|(now, before)| ServerUsage {
            cpu: Duration::from_secs_f64(in_seconds(now.own.saturating_sub(before.own))),
            memory: now.memory,
        });
        let ours = generator
            + servers.map_or(0.0, |servers| servers.cpu.as_secs_f64())
            + in_seconds(self.aside.saturating_sub(earlier.aside));
        let used = |at: usize| self.machine[at].saturating_sub(earlier.machine[at]);
        Usage {
            generator: generator / seconds,
            servers,
            // Depending on how the kernel was built, interrupts are charged to the process that
            // they interrupt, or to none. If they are part of our time but not of the machine's,
            // this difference is too small, and the times of the other processes are the better
            // estimate.
            foreign: ((in_seconds(used(0)) - ours) / seconds - others.kernel)
                .max(others.processes)
                .max(0.0),
            stolen: used(1) as f64 / used(2).max(1) as f64,
        }
    }
}

/// CPU time of all processes that do not belong to a measurement, in ticks. Slow to read, as each
/// process has a file of its own.
#[derive(Clone, Copy, Debug)]
pub struct OtherProcessTimes {
    at: Instant,
    processes: u64,
    kernel: u64,
}

/// CPU time of other processes, as shares of a core.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct OtherCpuShares {
    /// Share of ordinary processes, which is foreign work.
    pub processes: f64,
    /// Share of kernel threads. They work for the processes that write and send most, which are
    /// ours, or others that are counted themselves.
    pub kernel: f64,
}

impl OtherProcessTimes {
    /// Reads the times. A process's time includes that of ended children that it has waited for, so
    /// that the sum never falls because a process ends.
    pub fn take(ours: &Processes) -> OtherProcessTimes {
        let mut others = OtherProcessTimes { at: Instant::now(), processes: 0, kernel: 0 };
        for (id, process) in Process::all() {
            let is_ours = id == std::process::id() || ours.servers.contains(&id);
            if !is_ours && !ours.aside.contains(&id) {
                let sum =
                    if process.is_kernel { &mut others.kernel } else { &mut others.processes };
                *sum += process.own + process.children;
            }
        }
        others
    }

    /// Returns the shares of a core since an earlier reading.
    pub fn since(&self, earlier: &OtherProcessTimes) -> OtherCpuShares {
        let seconds = (self.at - earlier.at).as_secs_f64().max(1e-9);
        let share = |now: u64, before| in_seconds(now.saturating_sub(before)) / seconds;
        OtherCpuShares {
            processes: share(self.processes, earlier.processes),
            kernel: share(self.kernel, earlier.kernel),
        }
    }
}

/// Returns the resident memory of a process in bytes, or `None` if there is no such process.
pub fn resident_memory(id: u32) -> Option<u64> {
    Process::of(id).map(|process| process.memory)
}

/// Returns the memory that is free, or would be freed for a process that needs it, in bytes.
pub fn available_memory() -> Option<u64> {
    size_in("/proc/meminfo", "MemAvailable:")
}

/// Returns the most resident memory that a process has had, in bytes.
pub fn peak_memory(id: u32) -> Option<u64> {
    size_in(&format!("/proc/{id}/status"), "VmHWM:")
}

/// Resets the value that [`peak_memory`] returns (proc_pid_clear_refs(5)).
pub fn reset_peak_memory(id: u32) -> std::io::Result<()> {
    if is_linux() { fs::write(format!("/proc/{id}/clear_refs"), "5") } else { Ok(()) }
}

fn size_in(file: &str, name: &str) -> Option<u64> {
    let text = kernel_file(file)?;
    let rest = text.lines().find_map(|line| line.strip_prefix(name))?;
    rest.trim().strip_suffix(" kB")?.parse().ok().map(|kibibytes: u64| kibibytes << 10)
}

fn in_seconds(ticks: u64) -> f64 {
    ticks as f64 / clock_ticks_per_second() as f64
}

/// Reads a time of `ps`: `[[days-]hours:]minutes:seconds`.
fn ticks(time: &str) -> Option<u64> {
    let parts = time.rsplit([':', '-']).zip([1.0, 60.0, 3_600.0, 86_400.0]);
    let seconds: Option<f64> =
        parts.map(|(part, unit)| Some(part.parse::<f64>().ok()? * unit)).sum();
    Some((seconds? * clock_ticks_per_second() as f64).round() as u64)
}

fn machine(stat: &str) -> Option<[u64; 3]> {
    let line = stat.lines().next()?.strip_prefix("cpu ")?;
    let fields: Option<Vec<u64>> = line.split_whitespace().map(|f| f.parse().ok()).collect();
    // The times of guests, which follow, are included in user and nice.
    let [user, nice, system, idle, waiting, irq, softirq, stolen] = *fields?.first_chunk()?;
    let busy = user + nice + system;
    Some([busy, stolen, busy + idle + waiting + irq + softirq + stolen])
}

/// Counters of a process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Process {
    /// User and system time of the process, in ticks.
    own: u64,
    /// User and system time of its ended children that it has waited for, in ticks.
    children: u64,
    /// Resident memory, in bytes.
    memory: u64,
    is_kernel: bool,
}

impl Process {
    fn of(id: u32) -> Option<Process> {
        if !is_linux() {
            return Process::listed(Some(id)).pop().map(|(_, process)| process);
        }
        Process::read(&fs::read_to_string(format!("/proc/{id}/stat")).ok()?)
    }

    fn all() -> Vec<(u32, Process)> {
        if !is_linux() {
            return Process::listed(None);
        }
        let directories = fs::read_dir("/proc").into_iter().flatten().flatten();
        let ids = directories.filter_map(|directory| directory.file_name().to_str()?.parse().ok());
        ids.filter_map(|id| Some((id, Process::of(id)?))).collect()
    }

    /// Asks `ps` about one process, or all.
    fn listed(id: Option<u32>) -> Vec<(u32, Process)> {
        let read = |row: Vec<String>| {
            let (own, memory) = (ticks(&row[1])?, row[2].parse::<u64>().ok()? << 10);
            Some((row[0].parse().ok()?, Process { own, memory, ..Process::default() }))
        };
        let rows = testbed::os::ps(id, &["pid", "time", "rss"]).unwrap_or_default();
        rows.into_iter().filter_map(read).collect()
    }

    fn read(stat: &str) -> Option<Process> {
        // The name, in parentheses, may contain anything, even parentheses.
        let (_, rest) = stat.rsplit_once(')')?;
        let fields: Vec<&str> = rest.split_whitespace().collect();
        // Fields are numbered as in proc(5). The first one after the name is 3.
        let field = |number: usize| fields.get(number - 3)?.parse::<u64>().ok();
        Some(Process {
            own: field(14)? + field(15)?,
            children: field(16)? + field(17)?,
            memory: field(24)? * page_size() as u64,
            is_kernel: field(9)? & 0x0020_0000 != 0, // PF_KTHREAD
        })
    }

    /// Returns the sum of several processes' own time and memory, or `None` if one has ended.
    fn sum(ids: &[u32]) -> Option<Process> {
        ids.iter().try_fold(Process::default(), |sum, id| {
            let one = Process::of(*id)?;
            Some(Process { own: sum.own + one.own, memory: sum.memory + one.memory, ..sum })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counters_are_read_as_linux_writes_them() {
        let stat = "cpu  100 20 30 1000 40 5 6 7 8 9\ncpu0 1 2 3 4 5 6 7 8 9 0\n";
        assert_eq!(machine(stat), Some([150, 7, 1_208]));
        assert_eq!([machine("cpu 1 2 3\n"), machine("intr 1")], [None, None]);
        let stat =
            "42 (a) R (b) 7) S 1 42 42 0 -1 4194304 9 8 7 6 11 22 33 44 20 0 3 0 555 666 777 1";
        let memory = 777 * page_size() as u64;
        let process = Process { own: 33, children: 77, memory, is_kernel: false };
        assert_eq!(Process::read(stat), Some(process));
        assert_eq!(available_memory() > Some(0), is_linux());
        assert!(resident_memory(std::process::id()) > Some(0));
        let gone = Processes { servers: vec![u32::MAX], aside: vec![] };
        assert_eq!(Reading::take(&gone).expect("counters").servers, None);
    }

    #[test]
    fn times_are_read_as_ps_writes_them_on_macos_and_linux() {
        let seconds = ["61:02.25", "1-02:00:03", "-"].map(|time| ticks(time).map(in_seconds));
        assert_eq!(seconds, [Some(3_662.25), Some(93_603.0), None]);
    }

    #[test]
    fn what_is_neither_the_generators_nor_the_servers_is_foreign() {
        let second = clock_ticks_per_second();
        let begin = Instant::now();
        let reading = |after, machine, generator, own| Reading {
            at: begin + Duration::from_secs(after),
            machine,
            generator: Duration::from_millis(generator),
            servers: Some(Process { own, ..Process::default() }),
            aside: 0,
        };
        // The generator takes a quarter of a core, and the servers half of one.
        let used = |busy: u64, stolen: u64, processes, kernel| {
            let (busy, stolen) = (second * busy / 100, second * stolen / 100);
            let after = reading(1, [busy, stolen, 2 * second], 250, second / 2);
            after.since(&reading(0, [0; 3], 0, 0), OtherCpuShares { processes, kernel })
        };
        let quiet = used(75, 0, 0.0, 0.0);
        assert_eq!((quiet.generator, quiet.foreign, quiet.stolen), (0.25, 0.0, 0.0));
        assert_eq!(quiet.servers.expect("alive").cpu, Duration::from_millis(500));
        assert!(!quiet.is_noisy());
        assert!(used(95, 0, 0.0, 0.0).is_noisy(), "20 % of a core were foreign");
        assert!(!used(85, 0, 0.0, 0.0).is_noisy(), "10 % of a core were foreign");
        assert!(used(50, 0, 0.2, 0.0).is_noisy(), "other processes tell of 20 %");
        assert!(!used(95, 0, 0.0, 0.2).is_noisy(), "the kernel worked for us");
        assert!(used(50, 10, 0.0, 0.0).is_noisy(), "5 % of two cores were stolen");
        assert!(!used(50, 5, 0.0, 0.0).is_noisy(), "2.5 % were");
    }
}
