//! A follower's machine, which shows only in its digest. A node that cannot lead yet is checked,
//! too.

use servers::machine::StateMachine;

use super::Check;
use super::following::{emptied, holds};
use super::kit::{A, B, Checked, Kit};
use super::log::{Log, at};
use super::words::{append, append_commands, matched};
use crate::digests::Digests;
use crate::machine::Strings;
use crate::proto::peer_message::Kind;
use crate::proto::{Command, Digest, Snapshot, SnapshotReply};
use crate::table::{self, Request};

/// The checks of this file. They replace what the machine holds.
pub const CHECKS: &[Check] = &[
    Check::new(
        "A follower executes every operation, and tells its digest",
        "Applied in order",
        executes,
    ),
    Check::new("A snapshot brings the clients", "The clients whose last command is", takes_clients),
];

/// Executes these lines in the kit's own machine, and returns their commands.
fn executed(machine: &mut Strings, lines: &[&str]) -> Vec<Command> {
    let execute = |line: &&str| {
        let Request::Execute(command) = table::request(line) else { unreachable!("a command") };
        machine.execute(&command);
        command
    };
    lines.iter().map(execute).collect()
}

/// Commits an entry with these lines, and expects the digest of the kit's own machine.
fn applies(kit: &mut Kit, term: u64, machine: &mut Strings, lines: &[&str]) -> Checked {
    let index = kit.last().index + 1;
    kit.send(A, term, append_commands(kit.last(), term, executed(machine, lines), index));
    kit.played[B].log.push(term);
    kit.expect(A, term, matched(index))?;
    holds(kit, index, machine.digest())
}

fn executes(kit: &mut Kit) -> Checked {
    let (term, _) = emptied(kit)?;
    let mut machine = Strings::new(Digests::default());
    let lines = ["set a 1", "append a 2", "increment a 3", "cas a 15 x", "set b 1", "delete b"];
    applies(kit, term, &mut machine, &lines)?;
    let index = kit.last().index.next_multiple_of(1_000);
    // A node may send its digest only with the next entry.
    let terms = vec![term; (index + 1 - kit.last().index) as usize];
    kit.send(A, term, append(kit.last(), &terms, index + 1));
    terms.iter().for_each(|term| kit.played[B].log.push(*term));
    kit.expect(A, term, matched(index + 1))?;
    kit.expect(A, 0, Kind::Digest(Digest { index, digest: machine.digest() }))
}

fn takes_clients(kit: &mut Kit) -> Checked {
    let term = kit.follow(&[1])?.term;
    let mut machine = Strings::new(Digests::default());
    executed(&mut machine, &["7:2 set a 1", "delete a"]);
    let (index, clients) = (kit.last().index + 50, Vec::from_iter(machine.last(7)));
    kit.send(
        A,
        term,
        Kind::Snapshot(Snapshot { index, term, time: 1, pairs: Vec::new(), clients }),
    );
    kit.expect(A, term, Kind::SnapshotReply(SnapshotReply { index }))?;
    kit.played[B].log = Log::behind(at(index, term));
    applies(kit, term, &mut machine, &["7:2 set a 1", "7:1 set b 1", "7:3 set c 1"])
}
