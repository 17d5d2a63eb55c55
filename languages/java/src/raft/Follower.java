package raft;

import raft.v1.*;

/** Makes its log like the leader's. */
final class Follower extends Role {
    Follower(Raft raft) { super(raft); }

    @Override String name() { return "follower"; }

    @Override void receive(String from, PeerMessage message) {
        switch (message.getKindCase()) {
            case APPEND_ENTRIES -> append(from, message.getAppendEntries());
            case HEARTBEAT -> {
                raft.send(from, PeerMessage.newBuilder().setHeartbeatReply(
                        HeartbeatReply.newBuilder().setRound(message.getHeartbeat().getRound())));
                raft.commitUpTo(message.getHeartbeat().getCommit());
            }
            case SNAPSHOT -> {
                raft.install(message.getSnapshot());
                raft.sendWhenDurable(from, PeerMessage.newBuilder().setSnapshotReply(
                        SnapshotReply.newBuilder().setIndex(message.getSnapshot().getIndex())));
            }
            default -> { } // a late reply, to another role in this term
        }
    }

    private void append(String from, AppendEntries request) {
        var reply = AppendEntriesReply.newBuilder();
        long previous = request.getPreviousIndex();
        for (int i = 0; i < request.getEntriesCount(); i++) {
            if (request.getEntries(i).getIndex() != previous + 1 + i) {
                Terminal.say("ignores entries from " + from + ": they have a gap, or are out of order");
                return;
            }
        }
        if (raft.log.has(previous, request.getPreviousTerm())) {
            for (Entry entry : request.getEntriesList()) {
                if (raft.log.has(entry.getIndex(), entry.getTerm())) continue;
                if (entry.getIndex() <= raft.commit) {
                    throw new IllegalStateException("the leader " + from + " has another entry " + entry.getIndex()
                            + " than this node, where it is committed");
                }
                raft.put(entry);
            }
            long proven = previous + request.getEntriesCount();
            raft.commitUpTo(Math.min(request.getCommit(), proven));
            reply.setMatched(true).setIndex(proven);
        } else {
            long last = Math.max(raft.log.base().getIndex(), raft.log.lastNotAbove(previous, request.getPreviousTerm()));
            reply.setIndex(previous).setTryIndex(last).setTryTerm(raft.log.get(last).getTerm());
        }
        raft.sendWhenDurable(from, PeerMessage.newBuilder().setAppendEntriesReply(reply));
    }
}
