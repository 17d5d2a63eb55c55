package raft;

import io.grpc.*;
import io.grpc.stub.*;
import java.util.*;
import java.util.Set;
import raft.v1.*;

/** The streams to the other members: one to each, called by the one whose address comes first. */
final class Peers extends PeerGrpc.PeerImplBase implements Raft.Network {
    private static final int PAUSE = 100;

    private final Hello own;
    private final Actor actor;
    private final Map<String, Stream> streams = new HashMap<>();
    /** So that a problem which comes again with each call is told once. */
    private final Set<String> problems = new HashSet<>();
    Raft raft;

    Peers(Hello own, Actor actor) {
        this.own = own;
        this.actor = actor;
    }

    void callAll() {
        for (String peer : raft.peers) {
            if (raft.self.compareTo(peer) < 0) call(peer, Address.open(peer));
        }
    }

    private void call(String peer, ManagedChannel channel) {
        channel.resetConnectBackoff(); // otherwise gRPC waits longer each time
        var stream = new Stream(peer, () -> actor.after(PAUSE, () -> call(peer, channel)));
        stream.out = (CallStreamObserver<PeerMessage>) PeerGrpc.newStub(channel).connect(stream);
        stream.out.onNext(hello());
        stream.greeted = true;
    }

    @Override public StreamObserver<PeerMessage> connect(StreamObserver<PeerMessage> out) {
        var stream = new Stream("a caller", () -> { });
        var call = (ServerCallStreamObserver<PeerMessage>) out;
        call.setOnCancelHandler(() -> { }); // otherwise a message to a caller that is just gone throws
        stream.out = call;
        return stream;
    }

    private PeerMessage hello() { return PeerMessage.newBuilder().setHello(own).build(); }

    /** A message may be lost: the rules repeat what matters. So a peer that reads nothing fills no memory. */
    @Override public void send(String peer, PeerMessage message) {
        Stream stream = streams.get(peer);
        if (stream == null || !stream.out.isReady()) return;
        if (message.getSerializedSize() > Address.LONGEST_MESSAGE) {
            sayOnce("cannot send " + message.getKindCase() + " to " + peer + ": it is longer than 64 MiB");
        } else {
            stream.out.onNext(message);
        }
    }

    private void sayOnce(String problem) { if (problems.add(problem)) Terminal.say(problem); }

    /** One side of a stream. All but its callbacks runs in the actor. */
    private final class Stream implements StreamObserver<PeerMessage> {
        private final String otherSide;
        private final Runnable whenEnded;
        private CallStreamObserver<PeerMessage> out;
        private boolean greeted;
        private boolean ended;
        private String peer;

        Stream(String otherSide, Runnable whenEnded) {
            this.otherSide = otherSide;
            this.whenEnded = whenEnded;
        }

        @Override public void onNext(PeerMessage message) {
            actor.execute(() -> {
                if (ended) return;
                if (peer == null) meet(message.getHello());
                else if (streams.get(peer) == this) raft.receive(peer, message);
            });
        }

        @Override public void onError(Throwable problem) {
            actor.execute(() -> end(Status.fromThrowable(problem)));
        }

        @Override public void onCompleted() {
            actor.execute(() -> {
                if (!ended) out.onCompleted();
                end(Status.OK);
            });
        }

        private void meet(Hello other) {
            String problem = problem(other);
            if (problem != null) {
                sayOnce("refuses " + (other.getNode().isEmpty() ? otherSide : other.getNode()) + ": " + problem);
                ended = true;
                out.onError(Status.FAILED_PRECONDITION.withDescription(problem).asRuntimeException());
                return;
            }
            peer = other.getNode();
            if (!greeted) out.onNext(hello());
            if (streams.put(peer, this) != null) raft.disconnected(peer);
            else Terminal.say(peer + " is here");
            problems.clear();
            raft.connected(peer);
        }

        private String problem(Hello other) {
            String node = other.getNode(); // empty if it is another message
            if (node.isEmpty()) return "a stream begins with a Hello that names its sender";
            boolean sameMembers = other.getMembersList().equals(own.getMembersList());
            if (!sameMembers) return "members differ: " + members(other) + ", and " + members(own);
            boolean sameMachine = other.getMachine().equals(own.getMachine());
            if (!sameMachine) return "another machine: " + other.getMachine() + ", and not " + own.getMachine();
            if (!raft.peers.contains(node)) return "not a member: " + node;
            if (greeted) return node.equals(otherSide) ? null : "it answers in the place of " + otherSide;
            return node.compareTo(raft.self) < 0 ? null : "wrong caller: " + raft.self + " calls " + node;
        }

        private static String members(Hello node) {
            return node.getNode() + " has " + String.join(",", node.getMembersList());
        }

        private void end(Status status) {
            ended = true;
            if (peer != null && streams.remove(peer, this)) {
                Terminal.say(peer + " is gone");
                raft.disconnected(peer);
            }
            boolean ordinary = switch (status.getCode()) {
                case OK, CANCELLED, UNAVAILABLE -> true;
                default -> false;
            };
            if (!ordinary) sayOnce(otherSide + " ended the stream: " + status.getDescription());
            whenEnded.run();
        }
    }
}
