//! The table of all series: what grows, on which cluster, how it is measured, and how it is shown.

use config::Transport;
use testbed::builder::{Settings, Setup};

use super::{Bed, large_data, loads, snapshots};
use benchmark::series::Unit::{Bytes, Micros, Number, Share};
use benchmark::series::{Column, PanelSpec, panel_spec};
use benchmark::test_servers::default_builder;

/// Description of a series.
pub struct Case {
    pub name: &'static str,
    /// Values of the cause, which is what grows, in the order in which they are measured.
    pub causes: &'static [u64],
    /// Maximum value of the cause with `--quick`.
    pub quick: u64,
    /// Whether a noisy point is measured again on another cluster.
    pub is_repeated: bool,
    /// Whether it takes so long that it is measured only if it is named.
    pub is_long: bool,
    pub cluster: fn(u64, Option<Transport>) -> Setup,
    pub measure: fn(&mut Bed<'_>, u64) -> anyhow::Result<()>,
    /// Name of the cause in the table and in the plot.
    pub cause: &'static str,
    /// Columns of the table besides cause and load.
    pub columns: &'static [Column],
    pub panels: [PanelSpec; 2],
    /// Explanation for readers, printed with the table.
    pub note: &'static str,
}

const RATE: Column = ("rate", "operations/s", Number);
const P99: Column = ("p99", "p99", Micros);
const CPU: Column = ("cpu", "CPU µs", Number);
const RATES: PanelSpec = panel_spec("operations a second", &[("rate", "")], 1.0);
const TIMES: PanelSpec = panel_spec("p99 in ms", &[("p99", "")], 1e-3);
const MEBI: f64 = 1.0 / (1 << 20) as f64;

/// Allows all idle connections, those of the load, and those that ask for the node's status.
const ROOM: Settings = &[("RAFT_CLIENT_MAX_CLIENTS", "11000")];
/// Prevents snapshots, which would replace a part of the log.
const WHOLE_LOG: Settings = &[("RAFT_STORAGE_SNAPSHOT", "1024GiB")];

/// Defaults for a series: one measurement on a cluster of three nodes with the default
/// configuration.
const PLAIN: Case = Case {
    name: "",
    causes: &[0],
    quick: u64::MAX,
    is_repeated: false,
    is_long: false,
    cluster: |_, transport| default_builder(3, transport),
    measure: |_, _| Ok(()),
    cause: "",
    columns: &[RATE, P99, CPU],
    panels: [RATES, TIMES],
    note: "",
};

/// Names of all series, as on the command line.
pub const NAMES: [&str; CASES.len()] = {
    let mut names = [""; CASES.len()];
    let mut at = 0;
    while at < names.len() {
        names[at] = CASES[at].name;
        at += 1;
    }
    names
};

/// All series, in the order in which they are measured.
pub const CASES: [Case; 13] = [
    Case {
        name: "size",
        causes: &[16, 64, 256, 1 << 10, 4 << 10, 16 << 10, 64 << 10],
        measure: loads::size,
        cause: "bytes of a value",
        columns: &[
            RATE,
            P99,
            CPU,
            ("mb_per_second", "MB/s", Number),
            ("disk_mb_per_second", "disk MB/s", Number),
            ("share", "of it", Share),
        ],
        panels: [
            panel_spec(
                "MB/s of values",
                &[("mb_per_second", ""), ("disk_mb_per_second", "the disk itself")],
                1.0,
            ),
            TIMES,
        ],
        note: "10,000 keys. MB/s counts the values. disk MB/s is the throughput of synced 1 MiB \
             writes to one file on the same disk; the three logs share that disk.",
        ..PLAIN
    },
    Case {
        name: "keys",
        causes: &[1_000, 10_000, 100_000, 1_000_000, 10_000_000],
        quick: 100_000,
        measure: loads::keys,
        cause: "keys",
        columns: &[
            RATE,
            P99,
            CPU,
            ("fill_rate", "filled/s", Number),
            ("leader_memory", "leader", Bytes),
            ("memory_per_key", "each key", Bytes),
        ],
        panels: [
            RATES,
            panel_spec(
                "bytes of the leader's memory for a key and its write in the log",
                &[("memory_per_key", "")],
                1.0,
            ),
        ],
        note: "values of 64 bytes; all keys are written beforehand. Memory of the leader, and its \
             growth per key, which includes the write in the log.",
        ..PLAIN
    },
    Case {
        name: "nodes",
        // Each number appears twice: for one request in flight on each client, and for several.
        causes: &[3, 3, 5, 5, 7, 7],
        cluster: |nodes, transport| default_builder(nodes as u16, transport),
        measure: loads::nodes,
        cause: "nodes",
        note: "values of 64 bytes, 10,000 keys, load on the leader. All nodes share this \
               machine.",
        ..PLAIN
    },
    Case {
        name: "where",
        measure: loads::places,
        cause: "load on",
        note: "three nodes, values of 64 bytes, 10,000 keys. A follower forwards requests to the \
             leader.",
        ..PLAIN
    },
    Case {
        name: "idle",
        causes: &[0, 100, 1_000, 10_000],
        quick: 1_000,
        cluster: |_, transport| Setup { settings: ROOM, ..default_builder(3, transport) },
        measure: loads::idle,
        cause: "idle connections",
        columns: &[
            RATE,
            P99,
            CPU,
            ("leader_memory", "leader", Bytes),
            ("memory_each", "each", Bytes),
        ],
        panels: [
            panel_spec("operations a second beside them", &[("rate", "")], 1.0),
            panel_spec("bytes of the leader's memory for each", &[("memory_each", "")], 1.0),
        ],
        note: "idle connections to the leader, each after one reply. Memory of the leader, and \
               its growth per connection. client.max_clients is 11,000.",
        ..PLAIN
    },
    Case {
        name: "once",
        measure: loads::once,
        cause: "clients",
        columns: &[
            RATE,
            P99,
            CPU,
            ("rate_ratio", "rate, of SET's", Share),
            ("rate_min", "lowest", Share),
            ("rate_max", "highest", Share),
            ("cpu_ratio", "CPU, of SET's", Share),
            ("cpu_min", "lowest", Share),
            ("cpu_max", "highest", Share),
        ],
        panels: [RATES, panel_spec("CPU for an operation, in µs", &[("cpu", "")], 1.0)],
        note: "SET, and the same in a session for each client, in alternating rounds on one \
               cluster of three nodes; values of 64 bytes, 10,000 keys, load on the leader. \
               Medians of the rounds, and of the ratios within a round.",
        ..PLAIN
    },
    Case {
        name: "sessions",
        causes: &[100, 1_000, 10_000],
        quick: 1_000,
        measure: loads::sessions,
        cause: "sessions",
        columns: &[
            ("empty", "before", Bytes),
            ("open", "open", Bytes),
            ("full", "full", Bytes),
            ("grown", "grown by", Bytes),
            ("each", "each, full", Bytes),
        ],
        panels: [
            panel_spec(
                "MiB that the leader's memory has grown by",
                &[("grown_open", "open"), ("grown", "with 64 answers each")],
                MEBI,
            ),
            panel_spec("bytes for each, with 64 answers", &[("each", "")], 1.0),
        ],
        note: "resident memory of the leader: without sessions, after 640,000 plain commands have \
             filled its log cache; with this number of sessions; and when each session has cached \
             the replies to 64 commands. Snapshots are taken during the run, and hold a second \
             copy of the data that changes.",
        ..PLAIN
    },
    Case {
        name: "restart",
        causes: &[1_000, 10_000, 100_000, 1_000_000],
        quick: 10_000,
        cluster: |_, transport| Setup { settings: WHOLE_LOG, ..default_builder(3, transport) },
        measure: snapshots::restart,
        cause: "entries",
        columns: &[
            ("entries", "exactly", Number),
            ("writes", "writes", Number),
            ("log_bytes", "log", Bytes),
            ("first_read", "first: log read", Micros),
            ("first_serves", "serves", Micros),
            ("again_read", "again: log read", Micros),
            ("again_serves", "serves", Micros),
            ("again_min", "lowest", Micros),
            ("again_max", "highest", Micros),
            ("read_per_entry", "read, each entry", Micros),
        ],
        panels: [
            panel_spec(
                "ms from the start",
                &[
                    ("first_serves", "first start, until it serves"),
                    ("again_serves", "again, until it serves"),
                    ("again_read", "again, until its log is read"),
                ],
                1e-3,
            ),
            panel_spec("µs to read the log, for each entry", &[("read_per_entry", "")], 1.0),
        ],
        note: "a follower is killed and started: time until it answers PING, when it has read \
               its log, and until it answers a linearizable read through its own port and has \
               applied all that was committed before. Writes that arrive together share an \
               entry. again: medians of three more starts, with the log in the page cache. \
               storage.snapshot is 1 TiB, so that the log is complete.",
        ..PLAIN
    },
    Case {
        name: "snapshot",
        causes: &[10_000, 100_000, 1_000_000],
        quick: 10_000,
        is_repeated: true,
        cluster: |keys, transport| Setup {
            settings: snapshots::threshold(keys),
            ..default_builder(3, transport)
        },
        measure: snapshots::snapshot,
        cause: "keys",
        columns: &[
            P99,
            ("longest", "longest", Micros),
            ("quiet_p99", "without: p99", Micros),
            ("quiet_longest", "longest", Micros),
            ("seconds", "s", Number),
            ("snapshot_bytes", "snapshot", Bytes),
            ("disk_bytes", "folder", Bytes),
            ("first_read", "start: read", Micros),
            ("first_serves", "serves", Micros),
            ("again_read", "again: read", Micros),
            ("again_serves", "serves", Micros),
            ("again_min", "lowest", Micros),
            ("again_max", "highest", Micros),
        ],
        panels: [
            panel_spec(
                "longest write of one client alone, in ms",
                &[("longest", "while snapshots are taken"), ("quiet_longest", "without")],
                1e-3,
            ),
            panel_spec(
                "ms from the start from a snapshot",
                &[
                    ("again_serves", "until it serves"),
                    ("again_read", "until snapshot and log are read"),
                ],
                1e-3,
            ),
        ],
        note: "values of 64 bytes. One client writes, one request at a time, while all three \
               nodes take a snapshot of all keys, and for as long without. Then a follower is \
               killed and started: time until it answers PING, when it has read snapshot and \
               log, and until it answers a linearizable read through its own port and has \
               applied all that was committed before. again: medians of three more starts.",
        ..PLAIN
    },
    Case {
        name: "catchup",
        causes: &[10_000, 100_000, 1_000_000],
        quick: 10_000,
        is_repeated: true,
        cluster: |keys, transport| Setup {
            absent: 1,
            settings: snapshots::threshold(keys),
            ..default_builder(3, transport)
        },
        measure: snapshots::catchup,
        cause: "keys",
        columns: &[
            RATE,
            ("p99_before", "p99 before", Micros),
            P99,
            ("p99_ratio", "of it", Share),
            ("longest", "longest", Micros),
            ("snapshot_bytes", "snapshot", Bytes),
            ("serves", "serves", Micros),
        ],
        panels: [
            panel_spec(
                "s from the start of an empty node until it serves",
                &[("serves", "")],
                1e-6,
            ),
            panel_spec(
                "p99 of the load, in ms",
                &[("p99", "meanwhile"), ("p99_before", "before")],
                1e-3,
            ),
        ],
        note: "values of 64 bytes. Two of three nodes have all keys in a snapshot, and their log \
             no longer begins with the first entry. The third starts with an empty data directory \
             while writes are sent to the leader at a fixed rate: time until it answers a \
             linearizable read through its own port and has applied all that was committed before \
             its start.",
        ..PLAIN
    },
    Case {
        name: "time",
        is_long: true,
        measure: loads::time,
        cause: "seconds",
        columns: &[
            RATE,
            P99,
            ("memory", "memory", Bytes),
            ("disk", "disk", Bytes),
            ("snapshot_bytes", "snapshot", Bytes),
        ],
        panels: [
            panel_spec(
                "MiB, the highest of all nodes",
                &[("memory", "memory"), ("disk", "disk")],
                MEBI,
            ),
            RATES,
        ],
        note: "three nodes with the default configuration, values of 64 bytes, 10,000 keys, load \
             on the leader. Resident memory and disk space of the data directory: the highest of \
             all nodes at that time.",
        ..PLAIN
    },
    Case {
        name: "gigabyte",
        causes: &[1_000_000],
        is_long: true,
        measure: large_data::beside_redis,
        cause: "work",
        columns: &[
            ("time", "time", Micros),
            ("redis_time", "Redis", Micros),
            ("time_ratio", "of it", Share),
            ("memory", "memory", Bytes),
            ("redis_memory", "Redis", Bytes),
            ("rate_kept", "rate kept", Share),
            ("redis_rate_kept", "Redis", Share),
            ("p99_ratio", "p99 grows", Share),
            ("redis_p99_ratio", "Redis", Share),
        ],
        panels: [
            panel_spec("seconds", &[("time", "here"), ("redis_time", "Redis")], 1e-6),
            panel_spec("MiB at most", &[("memory", "here"), ("redis_memory", "Redis")], MEBI),
        ],
        note: "a million values of 1 KiB (10,000 with --quick); three nodes, and then redis-server if \
             it is installed. Memory: the peak of the leader, of the backup tool, or of the starting \
             node; it excludes the child process that Redis forks. An old node has data, but needs a \
             full snapshot. The load is SET 50 with such values, compared with the same load alone.",
        ..PLAIN
    },
    Case {
        name: "gigabytes",
        causes: &[400_000, 4_000_000],
        is_long: true,
        measure: large_data::alone,
        cause: "keys and work",
        columns: &[("time", "time", Micros), ("memory", "memory", Bytes)],
        panels: [
            panel_spec("seconds", &[("time", "")], 1e-6),
            panel_spec("MiB at most", &[("memory", "")], MEBI),
        ],
        note: "like the gigabyte series, with smaller and larger data sets, without load and \
             without Redis.",
        ..PLAIN
    },
];
