//! Code for version 63a381b of the crate `raft` must still compile. Names every item of that
//! version, and the signatures and fields that exist only for such code.

#![allow(deprecated, unused_imports, clippy::type_complexity, reason = "it only names things")]

use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

use raft::exit::Failure;

use crate::common::TIMEOUT;
use crate::common::cluster::Cluster;

/// Imports each tree in a scope of its own, as names repeat.
macro_rules! exist {
    ($($import:item)*) => { $(const _: () = { $import };)* };
}

exist! {
    use raft::{Applied, At, Config, Consistency, Filled, Leadership, LogIndex, LogPosition, LogTime,
        NoSnapshot, Node, NodeId, Outcome, PeerStatus, Pieces, ProposeError, Role, Session,
        Snapshot, StartError, StateMachine, Status, Term, Unreadable, Usage, WalError, one_piece};
    use raft::bench::Load;
    use raft::bench::connection::{Connection, Lost};
    use raft::bench::disk::sequential;
    use raft::bench::fill::fill;
    use raft::bench::findings::Findings;
    use raft::bench::generator::{run, run_until};
    use raft::bench::idle::Idle;
    use raft::bench::latencies::Latencies;
    use raft::bench::machine::{MOST_FOREIGN, MOST_STOLEN, Others, Processes, Reading, Servers,
        Shares, Usage, available, is_alive, resident};
    use raft::bench::numbering::allow;
    use raft::bench::probe::Probe;
    use raft::bench::replies::{Garbage, Outcome, Replies};
    use raft::bench::requests::{MOST_KEYS, Operation, Requests, fill};
    use raft::bench::rounds::{Round, Sample, Spread, Verdict, verdict};
    use raft::chaos::configuration::write_behind;
    use raft::chaos::faults::{Faults, KINDS, Pace, Victims, between};
    use raft::chaos::history::{Connection, Findings, History, Outcome};
    use raft::chaos::links::{Condition, Cut, Link, Links};
    use raft::chaos::load::{Keys, Load, Mix, Plan, Report};
    use raft::client::{CallError, Client, Holds, Lost, Reply, reason, request};
    use raft::cluster::{Cluster, ClusterError, DEFAULT_ADDRESS};
    use raft::config::{Config, ConfigError, KEYS, Key, LevelFilter, Loaded, LogFormat, Member,
        Origin, Setting, Transport, load, read, template};
    use raft::doors::resp::{Backend, Door, Member, Settings, serve};
    use raft::doors::resp::config::get;
    use raft::doors::resp::parser::{MAX_ARGUMENTS, MAX_LINE, Parser, Progress, ProtocolError};
    use raft::doors::resp::replies::{Asked, Replies, body, parts, put};
    use raft::exit::{CANNOT_CREATE, CONFIGURATION, DATA, FAILED, Failure, STORAGE, UNAVAILABLE,
        USAGE, verdict};
    use raft::limits::{Clients, Files, Limit, limits};
    use raft::logging::{stands, start};
    use raft::node::{Applied, Config, Consistency, MAX_COMMAND, Node, ProposeError, StartError};
    use raft::numbered::Numbered;
    use raft::print::{colour, line, text};
    use raft::render::{plain, quoted, reply, words};
    use raft::session::{Outcome, Session};
    #[cfg(feature = "simulation")]
    use raft::simulation::{Answer, BATCH, Chance, Exchange, Failed, FailedSeed, Failure, Judged,
        Kind, Mark, NOT_YET, Named, Outcomes, Plan, Report, Request, STEPS, Seeds, Simulation,
        Tally, Violation, Workload, kinds, nodes, run, run_traced, running, shrink, take_trace};
    use raft::status::{ClusterStatus, MemberStatus, Name, Names, cluster_status, more_failures,
        status_json};
    use raft::store::{EXPIRED_AN_ENTRY, MAX_REPLY, MAX_VALUE, Store};
    use raft::store::arguments::{Arguments, encode, number_size, put_number};
    use raft::store::commands::{Action, Command, all, find, keys_of, takes};
    use raft::store::glob::matches;
    use raft::store::reply::{DECIMAL, NOT_AN_INTEGER, NULL, SYNTAX_ERROR, array, boolean, bulk,
        count, decimal, error, error_bytes, integer, null, ok, optional_bulk, parse_decimal,
        quotable, status, unknown_command, unknown_subcommand, wrong_arity};
    use raft::store::table::{Frozen, Table};
    use raft::store::transactions::{CHANGED, Transaction, put_versions, spell, watched_keys};
    use raft::testing::{Cluster, cluster, cluster_below};
    use raft::units::{duration, duration_text, rounded_size, size, size_text};
}

/// Compiles if each struct has exactly these fields, so that its literals stay valid.
macro_rules! fields {
    ($($name:ident { $($field:ident)* })*) => {
        $(let _ = |$name { $($field: _),* }: $name| ();)*
    };
}

#[test]
fn the_benchmark_keeps_its_signatures() {
    use raft::bench::{connection::*, findings::*, idle::*, latencies::*, machine::*, probe::*};
    use raft::bench::{replies::*, requests::*, rounds::*, *};

    fields! {
        Load { addresses clients keys operation pipeline processes rate seed size time warm_up }
        Findings { errors first_error latencies lost nothing operations time unanswered usage }
        Processes { aside servers }
        Servers { cpu memory }
        Shares { kernel processes }
        Usage { foreign generator servers stolen }
        Round { ours theirs }
        Sample { cpu foreign generator noisy p50 p99 rate stolen }
        Spread { max median min }
        Verdict { clean cpu noisy ours ratio rounds theirs }
    }
    let _: fn(&mut Connection, &mut Requests, u64) = Connection::add;
    let _: fn(&mut Connection) -> Result<(), Lost> = Connection::flush;
    let _: fn(&Connection) -> bool = Connection::has_room;
    let _: fn(SocketAddr, usize, &Requests, Duration) -> io::Result<Connection> = Connection::open;
    let _: fn(&Path, Duration) -> io::Result<f64> = disk::sequential;
    let _: fn(SocketAddr, u64, usize) -> Result<(), Failure> = fill::fill;
    let _: fn(&Findings) -> Option<Duration> = Findings::cpu_per_operation;
    let _: fn(&Findings) -> f64 = Findings::rate;
    let _: fn(&Findings) -> Option<String> = Findings::trouble;
    let _: fn(&Load) -> Result<Findings, Failure> = generator::run;
    let _: fn(&Load, &AtomicBool) -> Result<Findings, Failure> = generator::run_until;
    let _: fn(SocketAddr, usize, usize) -> Result<Idle, Failure> = Idle::open;
    let _: fn(&Latencies) -> u64 = Latencies::count;
    let _: fn(&Latencies) -> Duration = Latencies::max;
    let _: fn() -> Latencies = Latencies::new;
    let _: fn(&Latencies, f64) -> Duration = Latencies::quantile;
    let _: fn(&mut Latencies, u64) = Latencies::record;
    let _: fn(&Others, &Others) -> Shares = Others::since;
    let _: fn(&Processes) -> Others = Others::take;
    let _: fn(&Reading, &Reading, Shares) -> Usage = Reading::since;
    let _: fn(&Processes) -> io::Result<Reading> = Reading::take;
    let _: fn(&Usage) -> bool = Usage::is_noisy;
    let _: fn() -> Option<u64> = machine::available;
    let _: fn(u32) -> bool = machine::is_alive;
    let _: fn(u32) -> Option<u64> = machine::resident;
    let _: fn(Operation, usize) -> Result<(), Failure> = numbering::allow;
    let _: fn(Probe, Duration) -> io::Result<Option<Instant>> = Probe::first_acknowledged;
    let _: fn(&[SocketAddr], u64) -> io::Result<Probe> = Probe::open;
    let _: fn(Operation) -> bool = Operation::has_value;
    let _: fn(Operation) -> &'static str = Operation::name;
    let _: fn(Operation) -> &'static str = Operation::word;
    let _: fn(&Requests) -> bool = Requests::are_numbered;
    let _: fn(&mut Requests, &mut [u8]) = Requests::draw;
    let _: fn(&Requests) -> usize = Requests::length;
    let _: fn(Operation, u64, usize, u64) -> Requests = Requests::new;
    let _: fn(&Requests, usize) -> Vec<u8> = Requests::slots;
    let _: fn(&mut Requests, &mut [u8]) = Requests::spell;
    let _: fn(&Round) -> bool = Round::is_clean;
    let _: fn(&Findings) -> Option<Sample> = Sample::of;
    let _: fn(Sample, &Sample) -> Sample = Sample::quoted_with;
    let _: fn(&[Round], usize) -> Option<Verdict> = rounds::verdict;
    let _ = |one: &mut Connection| (one.read(&mut [], |_, _| ()), one.unanswered().len());
    let _ = |one: &Connection| one.stream.peer_addr();
    let _ = |replies: &mut Replies| replies.feed(&[], |_| ());
    assert_eq!(Operation::ALL.map(Operation::word), ["set", "incr", "get", "do"]);
}

#[test]
fn the_other_parts_keep_their_signatures() {
    use raft::chaos::load::{Load, Plan};
    use raft::doors::resp::{Door, Member, Settings, config, replies::Replies};
    use raft::status::{self, Name, Names};
    use raft::store::transactions::{self, Transaction};
    use raft::store::{Store, arguments::Arguments};

    fields! {
        Plan { clients keys mix most patience pipeline rate seed }
        Member { client name }
        Settings { clock max_clients max_request members node port wall write_stall }
        Name { client id name }
        Names { cluster members silent_after }
    }
    let _: fn(_, _, Plan) -> Load = Load::start;
    let _: fn(Settings) -> Door = Door::new;
    let _: fn(&Settings, Arguments) -> _ = config::get;
    let _ = |door: &Door, patterns: Arguments| config::get(door.settings(), patterns);
    let _: fn(_) -> _ = Replies::new;
    let _: fn(_, &Names) -> _ = status::cluster_status;
    let _: fn(_, &Names, _) -> String = status::status_json;
    let _: fn(_, &Store, _) = Transaction::query;
    let _: fn(&Store, _, _) = transactions::put_versions;
    let _: fn(_, &mut Vec<u8>) = Arguments::spell;
}

#[test]
#[cfg(feature = "simulation")]
fn the_simulator_keeps_its_old_names() {
    use raft::simulation::{BATCH, Judged, Report, Seeds};

    let report = Report { judged: Judged { good: 1, undecided: 0 }, ..Report::default() };
    assert!(Seeds::new(0..1).judge(report.clone()).is_ok());
    assert!(Seeds::new(0..BATCH).judge(report).is_err(), "a whole batch must meet every fault");
}

#[test]
fn requests_are_drawn_into_slots() {
    use raft::bench::requests::{Operation, Requests};

    let mut requests = Requests::new(Operation::Get, 1, 0, 1);
    let mut slot = vec![0; requests.length()];
    requests.spell(&mut slot);
    assert_eq!(slot, b"*2\r\n$3\r\nGET\r\n$16\r\nkey:000000000000\r\n");
    assert_eq!(requests.slots(2), slot.repeat(2));
}

#[test]
#[ignore = "slow"]
fn the_benchmark_measures_a_node() {
    use raft::bench::{Load, fill, generator, machine, probe::Probe, requests::Operation};

    let cluster = Cluster::start_new(1, &[]);
    let address = cluster.address(cluster.leader()).parse().expect("an address");
    fill::fill(address, 10, 8).expect("it writes");
    let load = Load {
        addresses: vec![address],
        operation: Operation::Get,
        clients: 1,
        pipeline: 1,
        size: 8,
        keys: 10,
        time: Duration::from_millis(500),
        warm_up: Duration::ZERO,
        rate: None,
        seed: 1,
        processes: machine::Processes::default(),
    };
    let findings = generator::run(&load).expect("it connects");
    assert_eq!((findings.trouble(), findings.nothing), (None, 0));
    assert!(findings.latencies.count() > 0);
    let probe = Probe::open(&[address], 1).expect("it connects");
    assert!(probe.first_acknowledged(TIMEOUT).expect("it waits").is_some());
}

#[test]
fn latencies_are_right_to_three_digits_and_none_is_too_long() {
    let mut latencies = raft::bench::latencies::Latencies::new();
    (1..=1_000).for_each(|micros| latencies.record(micros * 1_000));
    for (share, micros) in [(0.5, 500.0), (0.99, 990.0), (0.999, 999.0)] {
        let seen = latencies.quantile(share).as_secs_f64() * 1e6;
        assert!((seen / micros - 1.0).abs() < 0.002, "{share}: {seen}");
    }
    latencies.record(u64::MAX);
    assert!(latencies.max() >= Duration::from_secs(3_600));
}

/// Does not compile unless each of these warns.
#[deny(unfulfilled_lint_expectations)]
mod internals_are_deprecated {
    macro_rules! warn {
        ($($path:path),*) => { $(#[expect(deprecated)] const _: () = { use $path; };)* };
    }

    warn!(raft::chaos, raft::bench::Load, raft::config::Config, raft::client::Client);
    warn!(raft::exit::DATA, raft::units::size, raft::store::table::Table);
}

#[deny(deprecated)]
mod the_library_and_the_store_are_not {
    use raft::Node;
    use raft::store::{Store, arguments::encode, reply};
}
