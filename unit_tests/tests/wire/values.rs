//! The values whose encoding is frozen: all of `values.txt`, `older.txt` and `frames.txt` in
//! `tests/frozen`, as Rust has them.

mod outcomes;

use std::fmt::Debug;
use std::sync::Arc;

use bytes::Bytes;
use messages::frame::Header;
use messages::health::{
    CheckDepth, ClientAccess, ConsistencyCheck, DataCondition, Handicap, HealthReport,
    PasswordFingerprint, PortSettings, RefusedClients, StateDigest, UpgradeConsent,
};
use messages::link_trials::TrialMessage;
use messages::outcomes::Fitness;
use messages::wire::{self, Decode, Encode};
use messages::{
    AppendEntries, AppendEntriesReply, AppendOutcome, BatchOrigin, Boot, ClusterId, CommandNumber,
    Contact, Content, DecodeError, Entry, Envelope, FenceRecord, Forward, ForwardOutcome,
    ForwardReply, ForwardReplyAck, ForwardReplyPart, GroupId, HandshakeReply, HandshakeRequest,
    Heartbeat, HeartbeatReply, Item, Learner, LentEntries, Level, LogIndex, LogPosition, LogTime,
    MemberRoles, Membership, Message, NodeId, NotAppended, Operation, Payload, PreVote,
    PreVoteReply, RecoveringReply, ReplyWithGeneration, RequestVote, RequestVoteReply, Round,
    SessionId, SnapshotMeta, SnapshotPart, SnapshotPartReply, SnapshotReply, Term, TermStart,
    Trust, WitnessDiskBudget, WrongClock,
};

/// A value with a frozen encoding, its type forgotten.
pub struct Case {
    /// Its name in `values.txt`.
    pub name: &'static str,
    /// As this program encodes it.
    pub encoded: Vec<u8>,
    /// Whether bytes are read as this value.
    pub reads: Box<Reads>,
    /// Whether what bytes are read as, if they can be, survives being encoded and read again.
    pub survives: Box<Survives>,
}

type Reads = dyn Fn(&[u8]) -> Result<bool, DecodeError>;
type Survives = dyn Fn(&[u8]) -> bool;

fn case<T: Encode + Decode + Debug + PartialEq + 'static>(name: &'static str, value: T) -> Case {
    let encoded = to_bytes(&value);
    Case {
        name,
        encoded,
        reads: Box::new(move |bytes| wire::decode::<T>(bytes).map(|read| read == value)),
        survives: Box::new(|bytes| {
            wire::decode::<T>(bytes).is_ok_and(|read| wire::decode(&to_bytes(&read)) == Ok(read))
        }),
    }
}

fn to_bytes<T: Encode + ?Sized>(value: &T) -> Vec<u8> {
    let mut bytes = Vec::new();
    wire::encode(value, &mut bytes);
    bytes
}

fn plain(command: impl Into<Bytes>) -> Item {
    Item::Command(command.into())
}

/// `entry/blank`.
pub fn entry_no_op() -> Entry {
    Entry { position: LogPosition::new(1, 1), time: LogTime(0), payload: Payload::NoOp }
}

/// `entry/command`.
pub fn entry_command() -> Entry {
    Entry {
        position: LogPosition::new(70_000, 300),
        time: LogTime(1_700_000_000_000_000),
        payload: Payload::Batch([plain("SET a 1"), plain("")].into()),
    }
}

fn pre_vote(round: u64) -> Message {
    let last = LogPosition::new(5, 3);
    Message::PreVote(PreVote { proposed: Term(8), last, round: Round(round) })
}

fn pre_vote_reply(round: u64) -> Message {
    let reply = PreVoteReply { proposed: Term(8), granted: true, round: Round(round) };
    Message::PreVoteReply(reply)
}

fn request_vote_reply(level: Level) -> Message {
    let wall = 1_700_000_000_000_000;
    let refused = RequestVoteReply {
        request_term: Term(8),
        granted: false,
        wall_clock: wall,
        max_feature_level: level,
        candidate_last_position: LogPosition::ZERO,
    };
    Message::RequestVoteReply(refused)
}

fn heartbeat() -> Message {
    let wrong = WrongClock { node: NodeId(3), ahead: true, by: 2_000_000 };
    let (time, wrong_clocks) = (LogTime(1_700_000_000_000_000), vec![wrong]);
    let commit = LogIndex(70_000);
    Message::Heartbeat(Heartbeat {
        round: Round(99),
        commit,
        log_time: time,
        wrong_clocks,
        term_start: TermStart::default(),
        data_nodes_blocking_writes: Default::default(),
        witness_discard_index: Default::default(),
    })
}

fn raft(message: Message) -> Content {
    Content::Raft { term: Term(7), message }
}

fn forward(first: u64, takes_parts: bool) -> Content {
    let operations = vec![Operation::Command("INCR n".into()), Operation::Query("GET n".into())];
    let (batch, floor) = if takes_parts { (9, 300) } else { (0, 0) };
    let (number, leader_term) = (12, Term(7));
    Content::Forward(Forward {
        request_id: number,
        leader_term,
        operations,
        first_attempt_request_id: first,
        accepts_reply_in_parts: takes_parts,
        batch_number: batch,
        lowest_pending_batch: floor,
        directory_generation: LogIndex(0),
        revoked_below: 0,
    })
}

fn membership<const COUNT: usize>(voters: [u64; COUNT]) -> Membership {
    Membership::of(voters.map(NodeId))
}

/// Members of which n2 leaves, and n300 joins in its place.
fn changing() -> Membership {
    let learner = Learner { node: NodeId(300), joins: true, replaces: [NodeId(2)].into() };
    let contact = Contact {
        node: NodeId(300),
        name: "4".to_owned(),
        peer: "h4:17001".to_owned(),
        client: "h4:7001".to_owned(),
    };
    Membership {
        version: 70_000,
        next_voters: [1, 300].map(NodeId).into(),
        learners: [learner].into(),
        contacts: [contact].into(),
        ..membership([1, 2])
    }
}

/// What wall clocks show, half a second after the log's time.
const WALL: u64 = 1_700_000_000_500_000;

fn snapshot_meta(level: Level, wall: u64) -> SnapshotMeta {
    SnapshotMeta {
        fences: Vec::new(),
        position: LogPosition::new(70_000, 300),
        time: LogTime(1_700_000_000_000_000),
        membership: membership([1, 2, u64::MAX]).into(),
        level,
        wall,
        roles: Default::default(),
    }
}

fn snapshot_part(offset: u64, bytes: Vec<u8>) -> Content {
    let (term, meta, bytes) = (Term(7), snapshot_meta(Level(2), WALL), bytes.into());
    Content::SnapshotPart(SnapshotPart { term, meta, file_size: 1 << 32, offset, bytes })
}

fn snapshot_part_reply() -> Content {
    let position = LogPosition::new(70_000, 300);
    Content::SnapshotPartReply(SnapshotPartReply { position, next_offset: 131_072 })
}

/// 300 bytes: more than the shortest form of bytes holds.
fn blob() -> Vec<u8> {
    (0..=255).chain([255; 44]).collect()
}

/// Something said to a group.
pub fn envelope(group: u64, content: Content) -> Envelope {
    Envelope { group: GroupId(group), content }
}

fn append_entries(entries: Vec<Entry>) -> Message {
    let previous = LogPosition::new(69_999, 299);
    Message::AppendEntries(AppendEntries { previous, entries, commit: LogIndex(69_998) })
}

fn origin(entries_ahead: u64) -> Item {
    let (node, incarnation) = (NodeId(300), Boot(70_000));
    let (batch_number, lowest_pending_batch) = (9, 8);
    Item::Origin(BatchOrigin {
        node,
        incarnation,
        batch_number,
        lowest_pending_batch,
        entries_ahead,
    })
}

fn mismatched() -> AppendOutcome {
    let try_at = LogPosition::new(60_000, 2);
    AppendOutcome::Mismatched { rejected: LogIndex(70_000), try_at }
}

fn matched() -> AppendOutcome {
    AppendOutcome::Matched(LogIndex(70_000))
}

/// All of `values.txt`.
pub fn cases() -> Vec<Case> {
    let mut cases = vec![
        case("ids/zero", LogIndex(0)),
        case("ids/127", Term(127)),
        case("ids/128", GroupId(128)),
        case("ids/256", Round(256)),
        case("ids/65536", NodeId(65_536)),
        case("ids/2^32", Boot(1 << 32)),
        case("ids/max", ClusterId(u64::MAX)),
        case("position", LogPosition::new(5, 3)),
        case("position/zero", LogPosition::ZERO),
        case("position/max", LogPosition::new(u64::MAX, u64::MAX)),
    ];
    cases.extend(entry_cases());
    cases.extend(message_cases());
    cases.extend(server_cases());
    cases.extend(fencing_cases());
    cases
}

fn entry_cases() -> Vec<Case> {
    vec![
        case("membership", membership([1, 2, u64::MAX])),
        case("membership/nobody", membership([])),
        case("membership/changing", changing()),
        case("membership/leased", Membership { lease: 25_000, ..changing() }),
        case("snapshot_meta", snapshot_meta(Level(2), WALL)),
        case("payload/blank", Payload::NoOp),
        case("payload/level", Payload::RaiseLevel(Level(2))),
        case("payload/clock", Payload::WallClock(1_700_000_000_000_000)),
        case("payload/members", Payload::Members(changing().into())),
        case("payload/command", Payload::Batch([plain("SET a 1"), plain("")].into())),
        case("payload/command/empty", Payload::Batch([].into())),
        case("payload/command/16", Payload::Batch((0..16).map(|i| plain(vec![i])).collect())),
        case("item/plain", plain("SET a 1")),
        case("item/plain/300", plain(blob())),
        case(
            "item/session",
            Item::SessionCommand {
                session: SessionId(70_000 * 1024 + 3),
                number: CommandNumber(12),
                command: "SET a 1".into(),
            },
        ),
        case("item/open_session", Item::OpenSession),
        case(
            "item/outcome",
            Item::QueryOutcome { session: SessionId(1024), number: CommandNumber(1) },
        ),
        case("item/close_session", Item::CloseSession(SessionId(70_000 * 1024 + 3))),
        case("item/origin", origin(0)),
        case("entry/blank", entry_no_op()),
        case("entry/command", entry_command()),
    ]
}

fn message_cases() -> Vec<Case> {
    let last = LogPosition::new(5, 3);
    let reply = |outcome| Message::AppendEntriesReply(AppendEntriesReply { outcome });
    let probe =
        AppendEntries { previous: LogPosition::new(4, 2), entries: vec![], commit: LogIndex(0) };
    vec![
        case("message/pre_vote", pre_vote(99)),
        case("message/pre_vote_reply", pre_vote_reply(99)),
        case(
            "message/request_vote",
            Message::RequestVote(RequestVote { last, is_transfer: false }),
        ),
        case(
            "message/request_vote/handed_over",
            Message::RequestVote(RequestVote { last, is_transfer: true }),
        ),
        case("message/timeout_now", Message::TimeoutNow),
        case("message/forgetful", {
            let reply = HeartbeatReply {
                round: Round(5),
                is_disk_full: false,
                max_feature_level: Level(3),
                wall_clock: 0,
                budget: Default::default(),
            };
            let reply = Message::HeartbeatReply(reply).into();
            Message::RecoveringReply(RecoveringReply {
                recovery_id: 99,
                reply,
                knows_cluster_is_not_new: false,
                started_with_empty_log: false,
            })
        }),
        case("message/remind", Message::Remind(LogPosition::new(5, 3))),
        case("message/trust", Message::Trust(Trust { recovery_id: 99, generation: LogIndex(0) })),
        case("message/ask_for_entries", Message::AskForEntries(last)),
        case("message/lent_entries", {
            let (previous, entries) = (LogPosition::new(4, 2), vec![entry_no_op()]);
            Message::LentEntries(LentEntries {
                sender_last_position: last,
                previous,
                entries,
                commit: Default::default(),
            })
        }),
        case("message/request_vote_reply", request_vote_reply(Level(2))),
        case("message/append_entries", append_entries(vec![entry_command(), entry_no_op()])),
        case("message/append_entries/probe", Message::AppendEntries(probe)),
        case("message/append_entries_reply/matched", reply(matched())),
        case("message/append_entries_reply/mismatched", reply(mismatched())),
        case("message/heartbeat", heartbeat()),
        case("message/heartbeat_reply", heartbeat_reply(false)),
        case("message/heartbeat_reply/full", heartbeat_reply(true)),
        case(
            "message/snapshotted",
            Message::SnapshotReply(SnapshotReply { position: LogPosition::new(70_000, 300) }),
        ),
        case("append_outcome/matched", matched()),
        case("append_outcome/mismatched", mismatched()),
    ]
}

fn server_cases() -> Vec<Case> {
    let reply = |outcome| Content::ForwardReply(ForwardReply { request_id: 12, outcome });
    let done = |replies: [&'static str; 2]| {
        ForwardOutcome::Done(replies.map(|reply| Bytes::from_static(reply.as_bytes())).into())
    };
    vec![
        case("operation/command", Operation::Command("SET a 1".into())),
        case("operation/query", Operation::Query("GET a".into())),
        case(
            "operation/session",
            Operation::Session {
                session: SessionId(u64::MAX),
                number: CommandNumber(300),
                command: "SET a 1".into(),
            },
        ),
        case("operation/open_session", Operation::OpenSession),
        case(
            "operation/outcome",
            Operation::Outcome { session: SessionId(1024), number: CommandNumber(1) },
        ),
        case("operation/close_session", Operation::CloseSession(SessionId(1024))),
        case("not_appended/not_leader", NotAppended::NotLeader),
        case("not_appended/busy", NotAppended::Busy),
        case("not_appended/full", NotAppended::DiskFull),
        case("outcome/done", done(["+OK\r\n", ":2\r\n"])),
        case("outcome/read_at", ForwardOutcome::ReadIndex(LogIndex(70_000), LogTime(9))),
        case("outcome/not_appended", ForwardOutcome::NotAppended(NotAppended::NotLeader)),
        case("content/raft", raft(pre_vote(99))),
        case("content/forward", forward(11, true)),
        case("content/forward_reply", reply(done([":1\r\n", ":1\r\n"]))),
        case("content/snapshot_part", snapshot_part(65_536, blob())),
        case("content/snapshot_part/question", snapshot_part(0, vec![])),
        case("content/snapshot_part_reply", snapshot_part_reply()),
        case("content/forward_reply_part", forward_reply_part()),
        case("content/forward_reply_taken", forward_reply_taken()),
        case("content/introduction", introduction(0, &[], 0)),
        case("content/recognition", recognition(0, 0)),
        case(
            "content/kept",
            Content::DurableCommitPosition(LogPosition {
                term: Term(300),
                index: LogIndex(70_000),
            }),
        ),
        case("content/offer", Content::OfferToLeadWithPriority(300)),
        case("content/health", health("a.example:26379")),
        case("content/health/well", checking(DataCondition::Healthy)),
        case("content/health/damaged_log", checking(DataCondition::DamagedLog)),
        case("content/health/consent", consenting(UpgradeConsent::After(70_000))),
        case("content/health/held_by_setting", consenting(UpgradeConsent::HeldBySetting)),
        case("content/health/held_by_archiver", consenting(UpgradeConsent::HeldByArchiver)),
        case("content/health/reluctant", with_fitness(Fitness::Reluctant)),
        case("content/health/set_aside", with_fitness(Fitness::SetAside)),
        case("content/health/disputed", with_fitness(Fitness::Disputed)),
        case("content/health/everyone", admitting(ClientAccess::Everyone, false)),
        case("content/health/loopback", admitting(ClientAccess::Loopback, false)),
        case(
            "content/health/password",
            admitting(ClientAccess::Password(PasswordFingerprint(u64::MAX)), false),
        ),
        case("content/health/requires_tls", admitting(ClientAccess::Unknown, true)),
        case("content/health/refuses_some", refusing(RefusedClients::Some)),
        case("content/health/refuses_all", refusing(RefusedClients::All)),
        case("content/health/refuses_most", refusing(RefusedClients::Most)),
        case("content/health/slow_disk", handicapped(Handicap::SlowDisk)),
        case("content/health/slow_links", handicapped(Handicap::SlowLinks)),
        case("content/health/held_up", handicapped(Handicap::HeldUp)),
        case("content/health/behind", handicapped(Handicap::Behind)),
        case("content/outcomes/records", outcomes::records()),
        case("content/outcomes/request", outcomes::request(70_000)),
        case("content/outcomes/repair", outcomes::repair()),
        case(
            "content/link_trial/timed_out",
            Content::LinkTrial(TrialMessage::TimedOut { bytes: 70_000 }),
        ),
        case("content/link_trial/start", Content::LinkTrial(TrialMessage::Start { trial: 300 })),
        case(
            "content/link_trial/probe",
            Content::LinkTrial(TrialMessage::Probe { trial: 300, padding: vec![0; 4].into() }),
        ),
        case(
            "content/link_trial/echo",
            Content::LinkTrial(TrialMessage::Echo { trial: 300, padding: vec![0; 4].into() }),
        ),
        case(
            "content/link_trial/measured",
            Content::LinkTrial(TrialMessage::Measured { trial: 300, bytes: 70_000 }),
        ),
        case("content/health/heard", {
            let heard = vec![NodeId(2), NodeId(300)];
            Content::HealthReport(HealthReport {
                recently_heard_voters: heard,
                application_version: 300,
                ..HealthReport::default()
            })
        }),
        case("content/ask_held", Content::DurableIndexesRequest),
        case("content/held", Content::DurableIndexesReply(vec![LogIndex(70_000), LogIndex(300)])),
        case("envelope/raft", envelope(0, raft(pre_vote(99)))),
        case("envelope/forward", envelope(0, forward(11, true))),
        case("envelope/snapshot_part", envelope(0, snapshot_part(65_536, blob()))),
        case("envelope/snapshot_part_reply", envelope(3, snapshot_part_reply())),
        case(
            "envelope/forward_reply",
            envelope(3, reply(ForwardOutcome::NotAppended(NotAppended::Busy))),
        ),
    ]
}

fn fencing_cases() -> Vec<Case> {
    let (index, time) = (LogIndex(300), LogTime(70_000));
    let reply = || Message::AppendEntriesReply(AppendEntriesReply { outcome: matched() }).into();
    let fences = vec![FenceRecord { node: NodeId(2), index, emptied_at: time }];
    let meta = SnapshotMeta { fences, ..snapshot_meta(Level(2), 1_700_000_000_500_000) };
    let marked = RecoveringReply {
        recovery_id: 99,
        reply: reply(),
        knows_cluster_is_not_new: true,
        started_with_empty_log: false,
    };
    let (request_term, request_last, level) = (Term(8), LogPosition::new(5, 3), Level::ELEVENTH);
    let vote = RequestVoteReply {
        request_term,
        granted: true,
        wall_clock: 0,
        max_feature_level: level,
        candidate_last_position: request_last,
    };
    let start = TermStart { index, time, is_committed: true };
    let heartbeat = Heartbeat { term_start: start, ..Heartbeat::new(Round(99), LogIndex(0)) };
    let roles = Arc::new(MemberRoles {
        witnesses: [NodeId(300)].into(),
        abandoned: [NodeId(2)].into(),
        ..MemberRoles::default()
    });
    let Content::Forward(plain) = forward(11, true) else { unreachable!() };
    vec![
        case("payload/fence", Payload::Fence { node: NodeId(300), directory_was_empty: true }),
        case("payload/roles", Payload::Roles(Arc::clone(&roles))),
        case("payload/roles/standbys", {
            let (standbys, superseded) = ([NodeId(300)].into(), [ClusterId(7)].into());
            Payload::Roles(Arc::new(MemberRoles { standbys, superseded, ..MemberRoles::default() }))
        }),
        case("payload/roles/sites", {
            let sites = [["d".to_owned()].into(), ["a".to_owned(), "b".to_owned()].into()];
            Payload::Roles(Arc::new(MemberRoles { sites, ..MemberRoles::default() }))
        }),
        case("payload/roles/inherited", {
            let (old, successor) = (ClusterId(7), ClusterId(8));
            let (superseded, inherited) =
                ([old].into(), [messages::Supersession { old, successor }].into());
            Payload::Roles(Arc::new(MemberRoles {
                superseded,
                inherited,
                ..MemberRoles::default()
            }))
        }),
        case("payload/roles/mandate", {
            let mandate =
                messages::Mandate { epoch: 300, cluster: ClusterId(8), service: ClusterId(7) };
            Payload::Roles(Arc::new(MemberRoles { mandate, ..MemberRoles::default() }))
        }),
        case("snapshot_meta/roles", SnapshotMeta { roles, ..snapshot_meta(Level::TWELFTH, 0) }),
        case("message/heartbeat/released", {
            let (released, awaited) = (index, vec![NodeId(2)]);
            Message::Heartbeat(Heartbeat {
                witness_discard_index: released,
                data_nodes_blocking_writes: awaited,
                ..Heartbeat::new(Round(99), index)
            })
        }),
        case("message/heartbeat_reply/budget", {
            let budget = WitnessDiskBudget { used: 300, limit: 1 << 30, abandon_after: 60_000_000 };
            let (round, level) = (Round(99), Level::TWELFTH);
            Message::HeartbeatReply(HeartbeatReply {
                round,
                is_disk_full: false,
                max_feature_level: level,
                wall_clock: 0,
                budget,
            })
        }),
        case("message/lent_entries/commit", {
            let (last, previous) = (request_last, LogPosition::new(4, 2));
            let (entries, commit) = (vec![entry_no_op()], LogIndex(5));
            Message::LentEntries(LentEntries {
                sender_last_position: last,
                previous,
                entries,
                commit,
            })
        }),
        case("item/version", Item::RaiseApplicationVersion(300)),
        case("item/origin/ahead", origin(200)),
        case("snapshot_meta/fenced", meta),
        case(
            "message/stamped",
            Message::ReplyWithGeneration(ReplyWithGeneration { generation: index, reply: reply() }),
        ),
        case("message/fenced", Message::Fenced(index)),
        case("content/introduction/generation", introduction(300, &[], 0)),
        case("content/introduction/addresses", introduction(0, &["a:17001", "b:17001"], 5)),
        case("content/recognition/generation", recognition(5, 300)),
        case(
            "message/trust/generation",
            Message::Trust(Trust { recovery_id: 99, generation: index }),
        ),
        case("message/forgetful/established", Message::RecoveringReply(marked)),
        case("message/request_vote_reply/last", Message::RequestVoteReply(vote)),
        case("message/heartbeat/start", Message::Heartbeat(heartbeat)),
        case(
            "content/forward/generation",
            Content::Forward(Forward { directory_generation: index, ..plain.clone() }),
        ),
        case("content/forward/revoked", Content::Forward(Forward { revoked_below: 10, ..plain })),
    ]
}

/// All of `older.txt`: a field that was not there yet has its default.
pub fn older_cases() -> Vec<Case> {
    vec![
        case("message/pre_vote", pre_vote(0)),
        case("message/pre_vote_reply", pre_vote_reply(0)),
        case("message/heartbeat", Message::Heartbeat(Heartbeat::new(Round(99), LogIndex(70_000)))),
        case("message/heartbeat_reply", heartbeat_reply_at(Level::FIRST, 0, false)),
        case("message/heartbeat_reply/full", heartbeat_reply_at(Level::FIRST, 0, true)),
        case("message/request_vote_reply", request_vote_reply(Level::FIRST)),
        case("snapshot_meta", snapshot_meta(Level::FIRST, 0)),
        case("content/raft", raft(pre_vote(0))),
        case("content/forward", forward(0, false)),
        case("envelope/forward", envelope(0, forward(0, false))),
        case("envelope/raft", envelope(0, raft(pre_vote(0)))),
        case("content/health", health("")),
        case("content/introduction/generation", introduction(300, &[], 0)),
        case("content/outcomes/records", outcomes::records_with_hashes()),
        case("content/outcomes/request", outcomes::request(0)),
        case("content/outcomes/repair", outcomes::repair_with_hashes()),
    ]
}

fn forward_reply_part() -> Content {
    let (number, size, offset) = (12, 1 << 32, 65_536);
    Content::ForwardReplyPart(ForwardReplyPart {
        request_id: number,
        total_size: size,
        offset,
        bytes: blob().into(),
    })
}

fn introduction(generation: u64, addresses: &[&str], members_version: u64) -> Content {
    Content::HandshakeRequest(HandshakeRequest {
        recent_incarnations: vec![Boot(300), Boot(70_000)],
        incarnations_recovered_before: Boot(9),
        directory_generation: LogIndex(generation),
        sender_addresses: addresses.iter().map(|it| it.to_string()).collect(),
        members_version,
        has_not_heard_from_receiver: !addresses.is_empty(),
    })
}

fn health(sentinel: &str) -> Content {
    let check = |number, index, depth| ConsistencyCheck { number, index: LogIndex(index), depth };
    Content::HealthReport(HealthReport {
        requested_checks: vec![
            check(300, 70_000, CheckDepth::Quick),
            check(9, 300, CheckDepth::DeepAndScrubFiles),
        ],
        digests: vec![StateDigest { check: check(9, 300, CheckDepth::Deep), value: u64::MAX }],
        is_data_verified_by_peers: true,
        data_condition: DataCondition::DivergedState,
        wants_deep_check: true,
        is_deep_check_running: false,
        sentinel_address: sentinel.to_owned(),
        ..HealthReport::default()
    })
}

fn consenting(upgrade_consent: UpgradeConsent) -> Content {
    Content::HealthReport(HealthReport { upgrade_consent, ..HealthReport::default() })
}

fn admitting(access: ClientAccess, requires_tls: bool) -> Content {
    let port_settings = PortSettings { access, requires_tls };
    Content::HealthReport(HealthReport { port_settings, ..HealthReport::default() })
}

fn refusing(refused_clients: RefusedClients) -> Content {
    Content::HealthReport(HealthReport { refused_clients, ..HealthReport::default() })
}

fn handicapped(handicap: Handicap) -> Content {
    Content::HealthReport(HealthReport { handicap, ..HealthReport::default() })
}

fn with_fitness(fitness: Fitness) -> Content {
    Content::HealthReport(HealthReport { fitness, ..HealthReport::default() })
}

fn checking(condition: DataCondition) -> Content {
    Content::HealthReport(HealthReport {
        data_condition: condition,
        is_deep_check_running: true,
        ..HealthReport::default()
    })
}

fn recognition(generation: u64, fence: u64) -> Content {
    let kept = LogPosition { term: Term(300), index: LogIndex(70_000) };
    Content::HandshakeReply(HandshakeReply {
        receiver_incarnation: Boot(70_000),
        incarnation_unknown_to_receiver: Boot(300),
        no_later_incarnation_in_quorum: fence > 0,
        receiver_durable_commit: kept,
        receiver_last_counted_generation: LogIndex(generation),
        min_generation_to_supersede: LogIndex(fence),
    })
}

fn forward_reply_taken() -> Content {
    Content::ForwardReplyAck(ForwardReplyAck { request_id: 12, received_bytes: 131_072 })
}

fn heartbeat_reply(full: bool) -> Message {
    heartbeat_reply_at(Level(2), 1_700_000_000_000_000, full)
}

fn heartbeat_reply_at(level: Level, wall: u64, full: bool) -> Message {
    Message::HeartbeatReply(HeartbeatReply {
        round: Round(99),
        is_disk_full: full,
        max_feature_level: level,
        wall_clock: wall,
        budget: Default::default(),
    })
}

/// All of `frames.txt`.
pub fn frames() -> Vec<(&'static str, Header, Vec<Envelope>)> {
    let control = Header {
        lane: 0,
        cluster: ClusterId(0x1122_3344_5566_7788),
        from: NodeId(1),
        incarnation: Boot(0x5_dead_beef),
        to: NodeId(2),
    };
    let log = Header { lane: 1, from: NodeId(u64::MAX), ..control };
    let bulk = Header { lane: 2, ..control };
    let entries = envelope(0, raft(append_entries(vec![entry_command()])));
    let parts = [snapshot_part(65_536, blob()), snapshot_part_reply()];
    vec![
        ("frame/empty", control, vec![]),
        ("frame/control", control, vec![envelope(0, raft(heartbeat()))]),
        ("frame/log", log, vec![entries, envelope(0, forward(11, true))]),
        ("frame/bulk", bulk, parts.map(|part| envelope(0, part)).into()),
    ]
}
