//! Encodes envelopes in MessagePack by `docs/internals/wire.md` alone. This second encoder shares no code
//! with `messages::wire`, and can use every form that a reader must accept, not only the shortest.

use std::collections::BTreeSet;

use messages::health::{ConsistencyCheck, HealthReport};
use messages::{
    AppendOutcome, BatchOrigin, Contact, Content, Entry, Envelope, FenceRecord, ForwardOutcome,
    HandshakeReply, HandshakeRequest, Item, Learner, LogPosition, Mandate, MemberRoles, Membership,
    Message, NodeId, NotAppended, Operation, Payload, SnapshotMeta, TermStart, WrongClock,
};

/// A value of MessagePack.
#[derive(Clone, Debug)]
pub enum Tree {
    /// A number.
    Number(u64),
    /// A bool.
    Bool(bool),
    /// Bytes.
    Bytes(Vec<u8>),
    /// A list of values of one type; later versions may not append to it.
    List(Vec<Tree>),
    /// The fields of a struct or of an enum's variant; later versions may append to them.
    Fields(Vec<Tree>),
    /// Any value, already encoded.
    Raw(Vec<u8>),
}

use Tree::{Bool, Bytes, Fields, List, Number};

impl Tree {
    /// The body of a frame.
    pub fn body(envelopes: &[Envelope]) -> Tree {
        List(envelopes.iter().map(envelope).collect())
    }

    /// Encodes the value. `form` is called for each number, byte string and array; it returns how
    /// many steps longer than the shortest the value's form is.
    pub fn write(&self, out: &mut Vec<u8>, form: &mut impl FnMut() -> usize) {
        match self {
            Number(number) => write_number(*number, form(), out),
            Bool(yes) => out.push(if *yes { 0xc3 } else { 0xc2 }),
            Bytes(bytes) => {
                write_length(bytes.len(), &[(0xff, 0xc4), (0xffff, 0xc5)], 0xc6, form(), out);
                out.extend_from_slice(bytes);
            }
            List(elements) | Fields(elements) => {
                if elements.len() < 16 && form() == 0 {
                    out.push(0x90 | elements.len() as u8);
                } else {
                    write_length(elements.len(), &[(0xffff, 0xdc)], 0xdd, form(), out);
                }
                elements.iter().for_each(|element| element.write(out, form));
            }
            Tree::Raw(bytes) => out.extend_from_slice(bytes),
        }
    }

    /// The shortest encoding.
    pub fn encoded(&self) -> Vec<u8> {
        let mut out = Vec::new();
        self.write(&mut out, &mut || 0);
        out
    }

    /// Calls `change` for every struct and variant in the value, inner ones first.
    pub fn visit(&mut self, change: &mut impl FnMut(&mut Vec<Tree>)) {
        match self {
            Fields(elements) => {
                elements.iter_mut().for_each(|element| element.visit(change));
                change(elements);
            }
            List(elements) => elements.iter_mut().for_each(|element| element.visit(change)),
            Number(_) | Bool(_) | Bytes(_) | Tree::Raw(_) => {}
        }
    }
}

/// Encodes a number in one of the forms that can hold it: fixint, then 8, 16, 32 and 64 bits, then
/// signed.
fn write_number(number: u64, longer: usize, out: &mut Vec<u8>) {
    let mut forms = Vec::new();
    if let Ok(small @ 0..128) = u8::try_from(number) {
        forms.push(vec![small]);
    }
    let big_endian = number.to_be_bytes();
    for (marker, bytes, limit) in [
        (0xcc, 1, 1 << 8),
        (0xcd, 2, 1 << 16),
        (0xce, 4, 1 << 32),
        (0xcf, 8, u128::MAX),
        (0xd0, 1, 1 << 7),
        (0xd1, 2, 1 << 15),
        (0xd2, 4, 1 << 31),
        (0xd3, 8, 1 << 63),
    ] {
        if u128::from(number) < limit {
            forms.push([&[marker], &big_endian[8 - bytes..]].concat());
        }
    }
    out.extend_from_slice(&forms[longer.min(forms.len() - 1)]);
}

/// Encodes a marker and a length. Each marker in `short` stands with the greatest length that it
/// can express; `long` is the marker for any length.
fn write_length(length: usize, short: &[(usize, u8)], long: u8, longer: usize, out: &mut Vec<u8>) {
    let fitting: Vec<&(usize, u8)> = short.iter().filter(|(most, _)| length <= *most).collect();
    match fitting.get(longer) {
        Some((0xff, marker)) => out.extend_from_slice(&[*marker, length as u8]),
        Some((_, marker)) => {
            out.push(*marker);
            out.extend_from_slice(&(length as u16).to_be_bytes());
        }
        None => {
            out.push(long);
            out.extend_from_slice(&(length as u32).to_be_bytes());
        }
    }
}

fn kind(number: u64, fields: impl IntoIterator<Item = Tree>) -> Tree {
    Fields([Number(number)].into_iter().chain(fields).collect())
}

/// Adds fields that are written only if they are set. Later versions append to the long form.
fn extended(short: Tree, is_set: bool, later: impl IntoIterator<Item = Tree>) -> Tree {
    let (Fields(fields) | List(fields)) = short else { panic!("it has no fields") };
    if is_set { Fields(fields.into_iter().chain(later).collect()) } else { List(fields) }
}

fn bytes(bytes: &[u8]) -> Tree {
    Bytes(bytes.to_vec())
}

fn position(position: LogPosition) -> Tree {
    Fields(vec![Number(position.term.0), Number(position.index.0)])
}

fn snapshot_meta(meta: &SnapshotMeta) -> Tree {
    let (time, level) = (Number(meta.time.0), Number(meta.level.0));
    let members = membership(&meta.membership);
    let short = Fields(vec![position(meta.position), time, members, level, Number(meta.wall)]);
    let fence =
        |it: &FenceRecord| Fields([it.node.0, it.index.0, it.emptied_at.0].map(Number).into());
    let fences = List(meta.fences.iter().map(fence).collect());
    let has_roles = *meta.roles != MemberRoles::default();
    let fenced = extended(short, !meta.fences.is_empty() || has_roles, [fences]);
    extended(fenced, has_roles, [roles(&meta.roles)])
}

fn nodes<'a>(nodes: impl IntoIterator<Item = &'a NodeId>) -> Tree {
    List(nodes.into_iter().map(|node| Number(node.0)).collect())
}

fn roles(roles: &MemberRoles) -> Tree {
    let short = Fields(vec![nodes(&roles.witnesses), nodes(&roles.abandoned)]);
    let superseded = List(roles.superseded.iter().map(|cluster| Number(cluster.0)).collect());
    let has_mandate = roles.mandate != Mandate::default();
    let has_inherited = has_mandate || !roles.inherited.is_empty();
    let has_sites = has_inherited || roles.sites.iter().any(|site| !site.is_empty());
    let is_long = has_sites || !roles.standbys.is_empty() || !roles.superseded.is_empty();
    let names =
        |site: &BTreeSet<String>| List(site.iter().map(|it| bytes(it.as_bytes())).collect());
    let long = extended(short, is_long, [nodes(&roles.standbys), superseded]);
    let long = extended(long, has_sites, [List(roles.sites.iter().map(names).collect())]);
    let inherited =
        roles.inherited.iter().map(|it| Fields(vec![Number(it.old.0), Number(it.successor.0)]));
    let long = extended(long, has_inherited, [List(inherited.collect())]);
    let Mandate { epoch, cluster, service } = roles.mandate;
    extended(long, has_mandate, [Fields([epoch, cluster.0, service.0].map(Number).into())])
}

fn membership(members: &Membership) -> Tree {
    if *members == Membership::of(members.voters.clone()) {
        return List(vec![nodes(&members.voters)]); // later versions append to the long form
    }
    let learner = |learner: &Learner| {
        Fields(vec![Number(learner.node.0), Bool(learner.joins), nodes(&learner.replaces)])
    };
    let contact = |contact: &Contact| {
        let texts = [&contact.name, &contact.peer, &contact.client];
        let texts = texts.into_iter().map(|text| bytes(text.as_bytes()));
        Fields([Number(contact.node.0)].into_iter().chain(texts).collect())
    };
    let (voters, next) = (nodes(&members.voters), nodes(&members.next_voters));
    let learners = List(members.learners.iter().map(learner).collect());
    let contacts = List(members.contacts.iter().map(contact).collect());
    let mut fields = vec![voters, Number(members.version), next, learners, contacts];
    if members.lease == 0 {
        return List(fields);
    }
    fields.push(Number(members.lease));
    Fields(fields)
}

fn entry(entry: &Entry) -> Tree {
    let payload = match &entry.payload {
        Payload::NoOp => kind(1, []),
        Payload::RaiseLevel(level) => kind(3, [Number(level.0)]),
        Payload::WallClock(wall) => kind(4, [Number(*wall)]),
        Payload::Members(members) => kind(5, [membership(members)]),
        Payload::Fence { node, directory_was_empty: emptied } => {
            kind(6, [Number(node.0), Bool(*emptied)])
        }
        Payload::Roles(stated) => kind(7, [roles(stated)]),
        Payload::Batch(items) => kind(2, [List(items.iter().map(item).collect())]),
    };
    Fields(vec![position(entry.position), Number(entry.time.0), payload])
}

fn item(item: &Item) -> Tree {
    match item {
        Item::Command(command) => kind(1, [bytes(command)]),
        Item::SessionCommand { session, number, command } => {
            kind(2, [Number(session.0), Number(number.0), bytes(command)])
        }
        Item::OpenSession => kind(3, []),
        Item::QueryOutcome { session, number } => kind(4, [Number(session.0), Number(number.0)]),
        Item::CloseSession(session) => kind(5, [Number(session.0)]),
        Item::RaiseApplicationVersion(version) => kind(7, [Number((*version).into())]),
        Item::Origin(BatchOrigin {
            node,
            incarnation,
            batch_number: number,
            lowest_pending_batch: floor,
            entries_ahead: ahead,
        }) => {
            let short = kind(6, [node.0, incarnation.0, *number, *floor].map(Number));
            extended(short, *ahead > 0, [Number(*ahead)])
        }
    }
}

fn operation(operation: &Operation) -> Tree {
    match operation {
        Operation::Command(command) => kind(1, [bytes(command)]),
        Operation::Query(query) => kind(2, [bytes(query)]),
        Operation::Session { session, number, command } => {
            kind(3, [Number(session.0), Number(number.0), bytes(command)])
        }
        Operation::OpenSession => kind(4, []),
        Operation::Outcome { session, number } => kind(5, [Number(session.0), Number(number.0)]),
        Operation::CloseSession(session) => kind(6, [Number(session.0)]),
    }
}

fn envelope(envelope: &Envelope) -> Tree {
    let content = match &envelope.content {
        Content::Raft { term, message: said } => kind(1, [Number(term.0), message(said)]),
        Content::Forward(forward) => {
            let operations = List(forward.operations.iter().map(operation).collect());
            let (number, leader_term) = (Number(forward.request_id), Number(forward.leader_term.0));
            let (first, takes_parts) =
                (Number(forward.first_attempt_request_id), Bool(forward.accepts_reply_in_parts));
            let (batch, floor) =
                (Number(forward.batch_number), Number(forward.lowest_pending_batch));
            let short =
                kind(2, [number, leader_term, operations, first, takes_parts, batch, floor]);
            let (generation, revoked_below) =
                (forward.directory_generation.0, forward.revoked_below);
            let longer = extended(short, generation > 0 || revoked_below > 0, [Number(generation)]);
            extended(longer, revoked_below > 0, [Number(revoked_below)])
        }
        Content::ForwardReply(reply) => {
            let outcome = match &reply.outcome {
                ForwardOutcome::Done(replies) => {
                    kind(1, [List(replies.iter().map(|reply| bytes(reply)).collect())])
                }
                ForwardOutcome::ReadIndex(index, time) => {
                    kind(3, [Number(index.0), Number(time.0)])
                }
                ForwardOutcome::NotAppended(NotAppended::NotLeader) => kind(2, [kind(1, [])]),
                ForwardOutcome::NotAppended(NotAppended::Busy) => kind(2, [kind(2, [])]),
                ForwardOutcome::NotAppended(NotAppended::DiskFull) => kind(2, [kind(3, [])]),
            };
            kind(3, [Number(reply.request_id), outcome])
        }
        Content::SnapshotPart(part) => {
            let place = [Number(part.file_size), Number(part.offset), bytes(&part.bytes)];
            kind(4, [Number(part.term.0), snapshot_meta(&part.meta)].into_iter().chain(place))
        }
        Content::SnapshotPartReply(reply) => {
            kind(5, [position(reply.position), Number(reply.next_offset)])
        }
        Content::ForwardReplyPart(part) => {
            let place = [Number(part.total_size), Number(part.offset), bytes(&part.bytes)];
            kind(6, [Number(part.request_id)].into_iter().chain(place))
        }
        Content::ForwardReplyAck(reply) => {
            kind(7, [Number(reply.request_id), Number(reply.received_bytes)])
        }
        Content::HandshakeRequest(HandshakeRequest {
            recent_incarnations: starts,
            incarnations_recovered_before: forgotten,
            directory_generation: generation,
            sender_addresses: addresses,
            members_version,
            has_not_heard_from_receiver: misses_receiver,
        }) => {
            let starts = starts.iter().map(|incarnation| Number(incarnation.0)).collect();
            let short = kind(8, [List(starts), Number(forgotten.0)]);
            let is_set = generation.0 > 0
                || !addresses.is_empty()
                || *members_version > 0
                || *misses_receiver;
            let addresses = List(addresses.iter().map(|it| bytes(it.as_bytes())).collect());
            let later =
                [Number(generation.0), addresses, Number(*members_version), Bool(*misses_receiver)];
            extended(short, is_set, later)
        }
        Content::HealthReport(report) => health(report),
        Content::DurableCommitPosition(kept) => kind(10, [position(*kept)]),
        Content::OfferToLeadWithPriority(priority) => kind(11, [Number(*priority)]),
        Content::DurableIndexesRequest => kind(13, []),
        Content::LinkTrial(_) => unreachable!("no such message is generated"),
        Content::Outcomes(_) => unreachable!("only an application's nodes send it"),
        Content::DurableIndexesReply(held) => {
            kind(14, [List(held.iter().map(|index| Number(index.0)).collect())])
        }
        Content::HandshakeReply(HandshakeReply {
            receiver_incarnation: incarnation,
            incarnation_unknown_to_receiver: missing,
            receiver_durable_commit: kept,
            receiver_last_counted_generation: generation,
            min_generation_to_supersede: fence,
            no_later_incarnation_in_quorum: is_harmless,
        }) => {
            let short = kind(9, [Number(incarnation.0), Number(missing.0), position(*kept)]);
            extended(
                short,
                generation.max(fence).0 > 0 || *is_harmless,
                [Number(generation.0), Number(fence.0), Bool(*is_harmless)],
            )
        }
    };
    Fields(vec![Number(envelope.group.0), content])
}

fn message(message: &Message) -> Tree {
    match message {
        Message::PreVote(m) => kind(1, [Number(m.proposed.0), position(m.last), Number(m.round.0)]),
        Message::PreVoteReply(m) => {
            kind(2, [Number(m.proposed.0), Bool(m.granted), Number(m.round.0)])
        }
        Message::RequestVote(m) => kind(if m.is_transfer { 11 } else { 3 }, [position(m.last)]),
        Message::RequestVoteReply(m) => {
            let (answers, level) = (Number(m.request_term.0), Number(m.max_feature_level.0));
            let short = kind(4, [answers, Bool(m.granted), Number(m.wall_clock), level]);
            extended(
                short,
                m.candidate_last_position != LogPosition::ZERO,
                [position(m.candidate_last_position)],
            )
        }
        Message::AppendEntries(m) => {
            let entries = List(m.entries.iter().map(entry).collect());
            kind(5, [position(m.previous), entries, Number(m.commit.0)])
        }
        Message::AppendEntriesReply(m) => {
            let outcome = match &m.outcome {
                AppendOutcome::Matched(index) => kind(1, [Number(index.0)]),
                AppendOutcome::Mismatched { rejected, try_at } => {
                    kind(2, [Number(rejected.0), position(*try_at)])
                }
            };
            kind(6, [outcome])
        }
        Message::Heartbeat(m) => {
            let wrong = |wrong: &WrongClock| {
                Fields(vec![Number(wrong.node.0), Bool(wrong.ahead), Number(wrong.by)])
            };
            let wrong_clocks = List(m.wrong_clocks.iter().map(wrong).collect());
            let short = kind(
                7,
                [Number(m.round.0), Number(m.commit.0), Number(m.log_time.0), wrong_clocks],
            );
            let TermStart { index, time, is_committed } = m.term_start;
            let start = Fields(vec![Number(index.0), Number(time.0), Bool(is_committed)]);
            let releases =
                m.witness_discard_index.0 > 0 || !m.data_nodes_blocking_writes.is_empty();
            let started =
                extended(short, m.term_start != TermStart::default() || releases, [start]);
            extended(
                started,
                releases,
                [Number(m.witness_discard_index.0), nodes(&m.data_nodes_blocking_writes)],
            )
        }
        Message::HeartbeatReply(m) => {
            let short = kind(
                8,
                [
                    Number(m.round.0),
                    Bool(m.is_disk_full),
                    Number(m.max_feature_level.0),
                    Number(m.wall_clock),
                ],
            );
            let budget = [m.budget.used, m.budget.limit, m.budget.abandon_after];
            extended(short, budget != [0; 3], [Fields(budget.map(Number).into())])
        }
        Message::SnapshotReply(m) => kind(9, [position(m.position)]),
        Message::TimeoutNow => kind(10, []),
        Message::RecoveringReply(m) => {
            let short = kind(12, [Number(m.recovery_id), self::message(&m.reply)]);
            extended(
                short,
                m.knows_cluster_is_not_new || m.started_with_empty_log,
                [Bool(m.knows_cluster_is_not_new), Bool(m.started_with_empty_log)],
            )
        }
        Message::Remind(m) => kind(13, [position(*m)]),
        Message::Trust(m) => extended(
            kind(14, [Number(m.recovery_id)]),
            m.generation.0 > 0,
            [Number(m.generation.0)],
        ),
        Message::ReplyWithGeneration(m) => {
            kind(17, [Number(m.generation.0), self::message(&m.reply)])
        }
        Message::Fenced(fence) => kind(18, [Number(fence.0)]),
        Message::AskForEntries(after) => kind(15, [position(*after)]),
        Message::LentEntries(m) => {
            let entries = List(m.entries.iter().map(entry).collect());
            let short = kind(16, [position(m.sender_last_position), position(m.previous), entries]);
            extended(short, m.commit.0 > 0, [Number(m.commit.0)])
        }
    }
}

fn health(report: &HealthReport) -> Tree {
    let check = |check: &ConsistencyCheck| {
        Fields(vec![Number(check.number), Number(check.index.0), kind(check.depth as u64 + 1, [])])
    };
    let digests = report.digests.iter().map(|it| Fields(vec![check(&it.check), Number(it.value)]));
    let fields = [
        List(report.requested_checks.iter().map(check).collect()),
        List(digests.collect()),
        Bool(report.is_data_verified_by_peers),
        kind(report.data_condition as u64 + 1, []),
        Bool(report.wants_deep_check),
        Bool(report.is_deep_check_running),
        bytes(report.sentinel_address.as_bytes()),
    ];
    kind(12, fields)
}
