//! Rules that are easy to get wrong. A golden script, or a test here, shows an order of events that
//! breaks a wrong implementation. The tests here need numbers or several inputs in one turn. The
//! rules are named as in docs/internals/design.md. The modules have the scripts of each role.

/// Defines one test for each listed script of a directory, and one that fails if a script is not
/// listed.
macro_rules! scripts {
    ($directory:literal: $($name:ident)*) => {
        $(
            #[test]
            fn $name() {
                rules::script::run(&crate::script_directory($directory).join(stringify!($name)));
            }
        )*

        #[test]
        fn every_script_has_a_test() {
            crate::assert_complete($directory, &[$(stringify!($name)),*]);
        }
    };
}

mod candidate;
mod fencing;
mod follower;
mod leader;
mod lending;
mod log;
mod lost_data;
mod quorum;
mod snapshots;
mod stalls;
mod tables;
mod witness;

use messages::{Level, LogIndex, Message, NodeId};
use rules::{Cluster, inputs, roles};
use states::{Answer, Config, Effects, Input, Micros, Replica, RequestId, Role, Time};

scripts!("rules":
    own_vote own_entries heartbeats silence terms who_counts hints flaps messages_before_clock
    space checks members emptied_disk emptied_disk_does_not_count older_disk new_cluster last_voter
    two_emptied_disks replies_to_a_lost_disk
    restart_after_trust long_entries
);

/// Lets a leader send this many rounds of heartbeats, with all that follows from them.
fn beat(cluster: &mut Cluster, leader: u64, rounds: usize) {
    for _ in 0..rounds {
        cluster.timeout(leader);
        cluster.settle();
    }
}

/// Returns a cluster at this level, in which all know that n1 has committed two entries.
fn serving(voters: u64, first_level: Level) -> Cluster {
    let mut cluster = Cluster::with(voters, Config { first_level, ..Config::default() });
    cluster.elect(1);
    cluster.propose(1, 1, None);
    beat(&mut cluster, 1, 2);
    cluster
}

fn replica(cluster: &mut Cluster, id: u64) -> &mut Replica {
    &mut cluster.nodes.get_mut(&NodeId(id)).expect("a node").raft.replica
}

fn read_answers(effects: &Effects) -> Vec<(RequestId, Answer)> {
    let is_read = |answer: &&(RequestId, Answer)| matches!(answer.1, Answer::ReadAt(_));
    effects.answers.iter().filter(is_read).cloned().collect()
}

/// The rounds of the heartbeats among these messages, one for each receiver.
fn rounds_sent(effects: &Effects) -> Vec<u64> {
    effects
        .immediate_messages
        .iter()
        .filter_map(|(_, _, message)| match message {
            Message::Heartbeat(heartbeat) => Some(heartbeat.round.0),
            _ => None,
        })
        .collect()
}

fn appends_sent(effects: &Effects) -> usize {
    let is_append =
        |(_, _, message): &&(_, _, Message)| matches!(message, Message::AppendEntries(_));
    effects.immediate_messages.iter().filter(is_append).count()
}

/// Returns the path of a directory of scripts.
fn script_directory(name: &str) -> std::path::PathBuf {
    std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("scripts").join(name)
}

/// Panics if the directory holds a script that is not listed.
fn assert_complete(directory: &str, listed: &[&str]) {
    let path = script_directory(directory);
    for file in std::fs::read_dir(&path).expect("a folder of scripts") {
        let name = file.expect("a readable folder").file_name().into_string().expect("a name");
        assert!(listed.contains(&name.as_str()), "scripts/{directory}/{name} is run by no test");
    }
}

/// A read is confirmed only by an echo of a round that was sent after the read arrived, *in this
/// term*. The reply to a heartbeat of an older term must not count as an echo of the current
/// leader's round of the same number (thesis, section 6.4; "Heartbeats are not appends" and "The
/// term rule").
#[test]
fn an_answer_to_a_heartbeat_of_an_older_term_confirms_no_read() {
    let mut cluster = Cluster::new(3);
    cluster.elect(1); // round 1 of term 1
    cluster.timeout(1); // round 2 of term 1
    let to_n2 = |message: &rules::cluster::InTransit| message.to == NodeId(2);
    let place = cluster.queue.iter().position(to_n2).expect("a heartbeat to n2");
    let late = cluster.queue.remove(place);
    cluster.lose(None, None);
    roles::step_down(&mut cluster, 1);
    cluster.advance(Micros(300_000));
    cluster.elect(1); // round 1 of term 2
    assert_eq!(cluster.node(2).term(), 2);

    cluster.input(2, Input::Message { from: late.from, term: late.term, message: late.message });
    assert_eq!(cluster.queue.len(), 1, "an older heartbeat is answered (the term rule)");
    let answer = cluster.queue.remove(0);
    let read = cluster.read(1);
    assert_eq!(rounds_sent(&read), [2], "the read asks round 2 of term 2");
    cluster.lose(None, None);
    let (from, term, message) = (answer.from, answer.term, answer.message);
    let effects = cluster.input(1, Input::Message { from, term, message });
    assert_eq!(read_answers(&effects), [], "nobody has echoed round 2 of term 2");
}

/// What a node said while it was recovering never counts, not even if that arrives when the node
/// counts again.
#[test]
fn a_late_echo_of_a_recovering_node_confirms_no_read() {
    let mut cluster = Cluster::new(3);
    cluster.elect(1);
    cluster.propose(1, 1, None);
    cluster.settle();
    cluster.replace_disk(3, None);
    let echo_of_n3 = |cluster: &mut Cluster| {
        cluster.timeout(1); // a heartbeat to all
        cluster.deliver(Some(1), Some(3));
        cluster.lose(None, Some(2));
        let echo = cluster.queue.pop().expect("an echo");
        assert!(matches!(echo.message, Message::RecoveringReply(_)), "{:?}", echo.message);
        Input::Message { from: echo.from, term: echo.term, message: echo.message }
    };
    let early = echo_of_n3(&mut cluster);
    cluster.read(1);
    let late = echo_of_n3(&mut cluster);
    cluster.input(1, early);
    while !cluster.queue.is_empty() {
        cluster.queue.retain(|each| !matches!(each.message, Message::HeartbeatReply(_)));
        cluster.deliver(None, None);
        (1..=3).for_each(|node| cluster.write_all(node));
    }
    assert!(
        !cluster.node(3).durable_hard_state().recovering_from_data_loss,
        "it has everything again"
    );
    assert_eq!(read_answers(&cluster.input(1, late)), []);
}

/// "Messages before the clock": an input of the same turn counts before the timeout. n1 pauses, and
/// the echo of a round that it sent 60 ms ago waits in its mailbox.
#[test]
fn an_echo_in_the_turn_of_the_timeout_keeps_the_leader() {
    let mut cluster = Cluster::new(3);
    cluster.elect(1); // round 1, echoed
    let elected = cluster.now;
    let mut last_round = 0;
    while last_round < 6 {
        last_round = rounds_sent(&cluster.timeout(1))[0]; // one round every 50 ms
        cluster.lose(None, None);
    }
    cluster.now = elected + Micros(310_000);
    cluster.begin_turn(1);
    cluster.input(1, inputs::echo(2, 1, last_round));
    cluster.input(1, Input::Timeout);
    cluster.end_turn(1);
    assert_eq!(cluster.node(1).role(), Role::Leader, "a quorum echoed a round sent 60 ms ago");
}

/// "Messages before the clock", for a follower: its leader's heartbeat arrives in the turn of the
/// timeout.
#[test]
fn a_heartbeat_in_the_turn_of_the_timeout_keeps_the_follower() {
    let mut cluster = Cluster::new(3);
    cluster.elect(1);
    cluster.now = cluster.node(2).raft.state().deadline().expect("a voter's deadline");
    cluster.begin_turn(2);
    cluster.input(2, inputs::heartbeat(1, 1, 2, 0));
    cluster.input(2, Input::Timeout);
    let effects = cluster.end_turn(2);
    assert_eq!(cluster.node(2).role(), Role::Follower, "it has just heard its leader");
    assert_eq!(effects.immediate_messages.len(), 1, "the echo, and no PreVote");
}

/// At most two rounds for reads are under way. Reads that wait for a free round are sent in the
/// turn that confirms one, not with the next heartbeat.
#[test]
fn reads_that_wait_for_a_round_are_asked_in_the_turn_that_ends_it() {
    let mut cluster = Cluster::new(3);
    cluster.elect(1);
    assert_eq!(rounds_sent(&cluster.read(1)), [2]);
    assert_eq!(rounds_sent(&cluster.read(1)), [3]);
    assert_eq!(rounds_sent(&cluster.read(1)), [0; 0], "two rounds of reads at a time");
    let effects = cluster.input(1, inputs::echo(2, 1, 2));
    assert_eq!(read_answers(&effects), [(RequestId(1), Answer::ReadAt(LogIndex(1)))]);
    assert_eq!(rounds_sent(&effects), [4], "the third read asks at once");
    let effects = cluster.input(1, inputs::echo(3, 1, 3));
    assert_eq!(read_answers(&effects), [(RequestId(2), Answer::ReadAt(LogIndex(1)))]);
}

/// "Silence is repaired": a stale reply never causes an append, not even while the leader probes
/// the follower.
#[test]
fn a_stale_match_sends_nothing_to_a_silent_follower() {
    let mut cluster = Cluster::new(3);
    cluster.elect(1);
    cluster.propose(1, 1, None); // 2@1
    cluster.input(1, inputs::matched(2, 1, 2));
    for _ in 0..4 {
        cluster.propose(1, 1, None); // 3@1 to 6@1, which n2 never acknowledges
    }
    for _ in 0..3 {
        cluster.timeout(1); // n2 is polled after two heartbeats without an acknowledgement
    }
    cluster.input(1, inputs::mismatched(2, 1, 6, messages::LogPosition::new(2, 1)));
    let stale = inputs::matched(2, 1, 2);
    for _ in 0..5 {
        let effects = cluster.input(1, stale.clone());
        assert_eq!(appends_sent(&effects), 0, "it says nothing new");
    }
    let effects = cluster.input(1, inputs::matched(2, 1, 3));
    assert_eq!(appends_sent(&effects), 1, "news: the rest follows");
}

/// "Own entries": the unwritten entries of a leader are bounded. The followers' disks are fast and
/// the leader's hangs; entries that the followers commit must not pile up in its memory.
#[test]
fn a_leader_whose_disk_hangs_is_busy_at_last() {
    let config = Config { uncommitted_bytes: 1000, ..Config::default() };
    let mut cluster = Cluster::with(3, config);
    cluster.elect(1);
    for index in 2..100 {
        let effects = cluster.propose(1, 100, None);
        if effects.answers[0].1 == Answer::Busy {
            assert_eq!(cluster.node(1).commit(), index - 1, "all of it is committed");
            assert!(index <= 10, "1000 bytes hold fewer than ten entries of 100 bytes");
            assert!(index >= 8, "and about seven with what surrounds them");
            cluster.write_all(1);
            let effects = cluster.propose(1, 100, None);
            assert_ne!(effects.answers[0].1, Answer::Busy, "the disk has caught up");
            return;
        }
        cluster.input(1, inputs::matched(2, 1, index));
        cluster.input(1, inputs::matched(3, 1, index));
    }
    panic!("98 entries of 100 bytes wait for the disk, and none was refused");
}

/// Log time approaches wall time by at most one percent, however often it is read. Here the
/// leader's wall clock is two seconds ahead, and a proposal comes every 50 µs.
#[test]
fn log_time_is_slewed_however_often_it_is_read() {
    let mut cluster = Cluster::new(1);
    cluster.elect(1);
    let node = cluster.nodes.get_mut(&NodeId(1)).expect("n1");
    let (start, log_start) = (cluster.now, node.raft.replica.log().last_entry_time());
    let mut now = start;
    for id in 0..2000 {
        now = now + Micros(50);
        node.raft.begin_turn(now, states::WallTime(log_start.0 + 2_000_000 + now.0));
        let propose = Input::Propose { id: RequestId(id), leader_term: None, items: vec![] };
        node.raft.step(propose);
        node.raft.finish_turn();
    }
    let elapsed = node.raft.replica.log().last_entry_time().0 - log_start.0;
    assert_eq!(elapsed, 101_000, "100 ms passed, and one percent of them");
}

/// "Asserts and checks": a message that names the receiver as its sender is dropped. Otherwise a
/// node could become its own leader or voter.
#[test]
fn a_message_in_the_nodes_own_name_is_dropped() {
    let mut cluster = Cluster::new(3);
    for input in [
        inputs::heartbeat(1, 1, 1, 0),
        inputs::append(1, 1, inputs::at(0, 0), &[1], 0),
        inputs::request_vote(1, 1, inputs::at(9, 1)),
        inputs::vote_reply(1, 1, 1, true),
    ] {
        let effects = cluster.input(1, input);
        assert_eq!(effects.immediate_messages, []);
        assert_eq!(effects.messages_after_write, []);
        assert_eq!(effects.write, None);
    }
    assert_eq!(
        (
            cluster.node(1).term(),
            cluster.node(1).raft.state().leader(&cluster.node(1).raft.replica)
        ),
        (0, None)
    );
    assert!(cluster.now == Time(0));
}

/// "Lost connections are hints": election timeouts are drawn from the whole of [election, 1.5 ×
/// election).
#[test]
fn election_timeouts_are_drawn_from_one_to_one_and_a_half() {
    let election = Config::default().election.0;
    let mut cluster = Cluster::new(3);
    let mut drawn = Vec::new();
    for round in 1..=2000 {
        cluster.input(1, inputs::heartbeat(2, 1, round, 0));
        drawn.push((cluster.node(1).raft.state().deadline().expect("a voter") - cluster.now).0);
    }
    let (least, most) = (drawn.iter().min().copied(), drawn.iter().max().copied());
    assert!(least >= Some(election) && least < Some(election + election / 100), "{least:?}");
    assert!(most < Some(election * 3 / 2) && most > Some(election * 149 / 100), "{most:?}");
}

/// "Lost connections are hints": a candidate or pre-candidate that was refused tries again after up
/// to half an election timeout. One that was not refused waits for the whole timeout.
#[test]
fn elections_are_spread_wider_after_many_terms_without_a_leader() {
    let election = Config::default().election.0;
    let longest_wait = |term| {
        let mut cluster = roles::pre_candidate(term, &[1]);
        let waits = (0..100).map(|_| {
            drop(cluster.timeout(1));
            (cluster.node(1).raft.state().deadline().expect("a voter") - cluster.now).0
        });
        waits.max().expect("some")
    };
    assert!(longest_wait(6) < election * 3 / 2);
    assert!((4 * election..5 * election).contains(&longest_wait(50)));
}

#[test]
fn a_lost_election_is_tried_again_within_half_a_timeout() {
    let election = Config::default().election.0;
    let mut waits = Vec::new();
    for elections in 0..200 {
        for role in [Role::PreCandidate, Role::Candidate] {
            let mut cluster = match role {
                Role::PreCandidate => roles::pre_candidate(4 + elections, &[3 + elections]),
                _ => roles::candidate(4 + elections, &[3 + elections]),
            };
            (0..elections % 20).for_each(|_| drop(cluster.timeout(1)));
            if cluster.node(1).role() != role {
                continue; // a candidate that timed out is a pre-candidate first
            }
            let wait = |cluster: &Cluster| {
                (cluster.node(1).raft.state().deadline().expect("a voter") - cluster.now).0
            };
            assert!(wait(&cluster) >= election, "nobody has refused");
            for from in [2, 3] {
                let term = 4 + elections;
                cluster.input(
                    1,
                    match role {
                        Role::PreCandidate => inputs::pre_vote_reply(from, term, term + 1, false),
                        _ => inputs::vote_reply(from, term, term, false),
                    },
                );
            }
            assert!(wait(&cluster) < election / 2, "{role:?} waits {}", wait(&cluster));
            waits.push(wait(&cluster));
        }
    }
    let spread = waits.iter().max().expect("some") - waits.iter().min().expect("some");
    assert!(spread > election / 4, "the retries do not collide: {spread}");
}

/// "Silence is repaired": replies without news must not multiply messages. Forty refusals by a
/// follower cost at most one append for each heartbeat.
#[test]
fn refusals_do_not_multiply_messages() {
    let mut cluster = roles::leader(5, &[1, 1, 2, 2, 4, 4]);
    let refusal = inputs::mismatched(3, 5, 6, inputs::at(3, 1));
    let first = appends_sent(&cluster.input(1, refusal.clone()));
    assert_eq!(first, 1, "the first says where the logs may meet");
    for _ in 0..40 {
        assert_eq!(appends_sent(&cluster.input(1, refusal.clone())), 0);
    }
    for _ in 0..5 {
        let heartbeat = cluster.timeout(1);
        cluster.input(1, inputs::echo(2, 5, rounds_sent(&heartbeat)[0]));
        let to_n3 = |send: &&(NodeId, _, Message)| {
            send.0 == NodeId(3) && matches!(send.2, Message::AppendEntries(_))
        };
        assert_eq!(
            heartbeat.immediate_messages.iter().filter(to_n3).count(),
            1,
            "a probe a heartbeat"
        );
    }
}

/// "Silence is repaired": the first of several appends under way is lost, so the follower refuses
/// all others.
#[test]
fn a_lost_append_costs_one_probe_however_many_follow_it() {
    let mut cluster = Cluster::with(3, roles::one_entry_at_a_time());
    cluster.elect(1);
    for _ in 0..10 {
        cluster.propose(1, 1, None); // 2@1 to 11@1, each in its own append
    }
    let mut appends = 0;
    for rejected in 2..=10 {
        appends +=
            appends_sent(&cluster.input(1, inputs::mismatched(3, 1, rejected, inputs::at(1, 1))));
    }
    assert_eq!(appends, 1, "nine refusals, one probe");
}

/// "Silence is repaired": n3 missed a hundred entries. The test counts the messages until n3 has
/// them.
#[test]
fn catching_up_costs_few_messages() {
    let mut cluster = Cluster::new(3);
    cluster.elect(1);
    cluster.cut(3);
    for _ in 0..100 {
        cluster.propose(1, 10, None);
        cluster.settle();
    }
    cluster.heal();
    cluster.take_trace();
    for _ in 0..3 {
        cluster.timeout(1);
        cluster.settle();
    }
    assert_eq!(cluster.node(3).log().len(), 101);
    let sent = cluster.take_trace().matches("n1@1 → n3 AppendEntries").count();
    assert!(sent <= 6, "{sent} appends for a log that fits in one");
}

/// "Own entries": a finished write covers only its own entries, even if many more are under way.
#[test]
fn a_leader_counts_only_the_entries_of_writes_that_are_done() {
    let mut cluster = Cluster::new(3);
    cluster.elect(1);
    for _ in 0..3 {
        cluster.propose(1, 1, None); // 2@1, 3@1 and 4@1, each in its own write
    }
    cluster.input(1, inputs::matched(2, 1, 4));
    assert_eq!(cluster.node(1).commit(), 1);
    assert_eq!(cluster.write_one(1).commit_index, Some(LogIndex(2)));
    assert_eq!(cluster.write_one(1).commit_index, Some(LogIndex(3)));
}

/// The runner of golden scripts generates the real trace, not the expected one, so a wrong trace
/// fails.
#[test]
fn a_script_generates_what_happens_and_not_what_is_written() {
    let script = "timeout n1\n---\nnothing at all\n";
    let generated = rules::script::generate(script).expect("a script");
    assert!(generated.contains("n1 becomes pre-candidate in term 0"), "{generated}");
    assert!(!generated.contains("nothing at all"));
    assert!(rules::script::generate("no_such_command n1\n---\n").is_err());
}
