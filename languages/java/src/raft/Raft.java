package raft;

import java.io.IOException;
import java.util.*;
import java.util.concurrent.*;
import java.util.function.LongSupplier;
import raft.v1.*;

/** What a node knows in every role, and the rules that hold in every role. Only one thread uses it. */
final class Raft {
    /** Sends a message, or loses it. */
    interface Network {
        void send(String peer, PeerMessage message);
    }

    /** All times are in milliseconds. */
    static final int HEARTBEAT = 100;
    static final int ELECTION_TIMEOUT = 500;
    private static final int ENTRIES_PER_SNAPSHOT = 10_000;
    private static final int BYTES_PER_SNAPSHOT = 64 << 20;
    private static final int ENTRIES_PER_DIGEST = 1_000;

    final String self;
    final List<String> peers;
    final int majority;
    final Executor executor;
    final Journal journal;
    private final LongSupplier clock;
    private final Network network;

    // On disk.
    long term;
    String vote;
    final Log log;

    // Lost when the node ends.
    Machine machine;
    long commit;
    long applied;
    Role role;
    /** The leader of this term, or an empty string. */
    String leader = "";
    /** When to ask for pre-votes. */
    long electionTime;
    private long leaderHeard;
    private long snapshotIndex;
    private long bytesSinceSnapshot;
    private final TreeMap<Long, Map<String, Long>> digests = new TreeMap<>();
    private String said = "";

    Raft(Journal journal, Executor executor, LongSupplier clock, Network network) throws IOException {
        this.journal = journal;
        this.executor = executor;
        this.clock = clock;
        this.network = network;
        self = journal.owner.getNode();
        peers = journal.owner.getMembersList().stream().filter(member -> !member.equals(self)).toList();
        majority = journal.owner.getMembersCount() / 2 + 1;

        Batch memory = journal.load();
        term = memory.getTerm();
        vote = memory.getVote();
        log = new Log(memory.getEntriesList());
        log.all().forEach(Raft::refuseUnknown);
        machine = new Machine(memory.getSnapshot());
        commit = applied = snapshotIndex = memory.getSnapshot().getIndex();
        Terminal.say(self + " starts in term " + term + " with entries up to " + log.last().getIndex());
        restartElectionTimer();
        become(new Follower(this), "");
    }

    long now() { return clock.getAsLong(); }

    void restartElectionTimer() {
        electionTime = now() + ThreadLocalRandom.current().nextInt(ELECTION_TIMEOUT, 2 * ELECTION_TIMEOUT + 1);
    }

    void become(Role next, String newLeader) {
        if (role != null) role.end();
        role = next;
        leader = newLeader;
        boolean follows = !leader.isEmpty() && !leader.equals(self);
        String line = "term " + term + ": " + role.name() + (follows ? " of " + leader : "");
        if (!line.equals(said)) Terminal.say(line);
        said = line;
        role.begin();
    }

    /** Enters a term, or votes in it. */
    void promise(long newTerm, String newVote) {
        term = newTerm;
        vote = newVote;
        journal.put(term, vote);
    }

    void receive(String from, PeerMessage message) {
        if (from.equals(leader) && (message.hasPreVote() || message.hasRequestVote())) leader = ""; // it leads no more
        switch (message.getKindCase()) {
            case HELLO, KIND_NOT_SET -> { }
            case DIGEST -> compareDigests(from, message.getDigest());
            case PRE_VOTE, REQUEST_VOTE -> {
                // Otherwise a node that was cut off would depose a healthy leader.
                if (hearsLeader()) refuse(from, message);
                else receiveInTerm(from, message);
            }
            default -> receiveInTerm(from, message);
        }
    }

    private void hearLeader() {
        leaderHeard = now();
        restartElectionTimer();
    }

    private boolean hearsLeader() {
        return role instanceof Leader || !leader.isEmpty() && now() - leaderHeard < ELECTION_TIMEOUT;
    }

    private void receiveInTerm(String from, PeerMessage message) {
        if (message.getTerm() < term) {
            refuse(from, message);
            return;
        }
        if (message.getTerm() > term) {
            promise(message.getTerm(), "");
            become(new Follower(this), "");
        }
        switch (message.getKindCase()) {
            case PRE_VOTE -> answer(from, message.getPreVote());
            case REQUEST_VOTE -> answer(from, message.getRequestVote());
            case APPEND_ENTRIES, HEARTBEAT, SNAPSHOT -> {
                // Only the leader of a term sends these.
                if (role instanceof Leader) {
                    throw new IllegalStateException(from + " leads term " + term + ", too: a member forgot its vote");
                }
                if (!leader.equals(from)) become(new Follower(this), from);
                hearLeader();
                role.receive(from, message);
            }
            default -> role.receive(from, message);
        }
    }

    /** Tells the sender this node's term, and promises nothing. */
    private void refuse(String to, PeerMessage message) {
        var reply = PeerMessage.newBuilder();
        switch (message.getKindCase()) {
            case PRE_VOTE -> {
                PreVote request = message.getPreVote();
                send(to, reply.setPreVoteReply(PreVoteReply.newBuilder()
                        .setProposedTerm(request.getProposedTerm()).setRound(request.getRound())));
            }
            case REQUEST_VOTE -> send(to, reply.setRequestVoteReply(
                    RequestVoteReply.newBuilder().setRequestTerm(message.getTerm())));
            case APPEND_ENTRIES -> send(to, reply.setAppendEntriesReply(AppendEntriesReply.getDefaultInstance()));
            case HEARTBEAT -> send(to, reply.setHeartbeatReply(HeartbeatReply.getDefaultInstance()));
            default -> { }
        }
    }

    private void answer(String from, PreVote request) {
        boolean granted = request.getProposedTerm() > term
                && log.isNotNewerThan(request.getLastIndex(), request.getLastTerm());
        send(from, PeerMessage.newBuilder().setPreVoteReply(PreVoteReply.newBuilder()
                .setProposedTerm(request.getProposedTerm()).setRound(request.getRound()).setGranted(granted)));
    }

    private void answer(String from, RequestVote request) {
        boolean granted = (vote.isEmpty() || vote.equals(from))
                && log.isNotNewerThan(request.getLastIndex(), request.getLastTerm());
        if (granted) {
            promise(term, from);
            become(new Follower(this), "");
            restartElectionTimer();
        }
        sendWhenDurable(from, PeerMessage.newBuilder().setRequestVoteReply(
                RequestVoteReply.newBuilder().setRequestTerm(term).setGranted(granted)));
    }

    void send(String to, PeerMessage.Builder message) {
        network.send(to, message.setTerm(term).build());
    }

    void sendToAll(PeerMessage.Builder message) { for (String peer : peers) send(peer, message); }

    /** For promises: sends when everything up to now is on disk. */
    void sendWhenDurable(String to, PeerMessage.Builder message) {
        PeerMessage promise = message.setTerm(term).build();
        journal.whenDurable(() -> network.send(to, promise));
    }

    void connected(String peer) { role.connected(peer); }

    void disconnected(String peer) { if (peer.equals(leader)) leader = ""; }

    /** Adds an entry to the log, in place of all from its index on. */
    void put(Entry entry) {
        refuseUnknown(entry);
        log.put(entry);
        journal.put(entry);
    }

    private static void refuseUnknown(Entry entry) {
        if (entry.getCommandsList().stream().allMatch(Machine::knows)) return;
        throw new IllegalStateException("entry " + entry.getIndex() + " has an operation that this node does not know");
    }

    void commitUpTo(long index) {
        commit = Math.max(commit, Math.min(index, log.last().getIndex()));
        while (applied < commit) {
            Entry entry = log.get(applied + 1);
            List<Reply> replies = entry.getCommandsList().stream().map(machine::execute).toList();
            applied++;
            bytesSinceSnapshot += entry.getSerializedSize();
            role.applied(entry, replies);
            if (applied % ENTRIES_PER_DIGEST == 0) shareDigest();
        }
        if (applied - snapshotIndex >= ENTRIES_PER_SNAPSHOT || bytesSinceSnapshot >= BYTES_PER_SNAPSHOT) {
            log.shorten(applied);
            save(snapshot());
        }
    }

    Snapshot snapshot() {
        Entry last = log.get(applied);
        var snapshot = Snapshot.newBuilder().setIndex(applied).setTerm(last.getTerm()).setTime(last.getTime());
        machine.copyTo(snapshot);
        return snapshot.build();
    }

    private void save(Snapshot snapshot) {
        journal.restart(term, vote, snapshot, log.all());
        snapshotIndex = snapshot.getIndex();
        bytesSinceSnapshot = 0;
    }

    /** Takes over a snapshot from the leader, unless this node is as far itself. */
    void install(Snapshot snapshot) {
        if (snapshot.getIndex() <= commit) return;
        if (!log.has(snapshot.getIndex(), snapshot.getTerm())) {
            log.restart(Entry.newBuilder()
                    .setIndex(snapshot.getIndex()).setTerm(snapshot.getTerm()).setTime(snapshot.getTime()).build());
        }
        machine = new Machine(snapshot);
        commit = applied = snapshot.getIndex();
        save(snapshot);
        Terminal.say("has a snapshot from the leader, up to entry " + applied);
    }

    private void shareDigest() {
        Digest digest = Digest.newBuilder().setIndex(applied).setDigest(machine.digest()).build();
        for (String peer : peers) network.send(peer, PeerMessage.newBuilder().setDigest(digest).build());
        compareDigests(self, digest);
    }

    private void compareDigests(String from, Digest digest) {
        Map<String, Long> all = digests.computeIfAbsent(digest.getIndex(), index -> new HashMap<>());
        all.put(from, digest.getDigest());
        Long own = all.get(self);
        if (own != null && all.values().stream().filter(other -> !other.equals(own)).count() >= majority) {
            throw new IllegalStateException("most members have another digest at entry " + digest.getIndex()
                    + ": this node's machine differs from theirs");
        }
        if (digests.size() > 100) digests.pollFirstEntry();
    }

    StatusReply status() {
        return StatusReply.newBuilder()
                .setNode(self).addAllMembers(journal.owner.getMembersList()).setMachine(Machine.NAME)
                .setRole(role.name()).setTerm(term).setLeader(leader)
                .setLast(log.last().getIndex()).setCommit(commit).setApplied(applied).setDigest(machine.digest())
                .setProgram("Java " + Runtime.version().feature()).build();
    }
}
