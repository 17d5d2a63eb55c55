"""The rules of Raft. First those that hold for all servers, then the roles: see Figure 2."""

import asyncio
import random
import time
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from typing import Any

from log import Disk, Entries, Log, Stop, check_operations, has_gaps
from machine import Machine
from protocol import grpc, messages, say

MIN_TIMEOUT, MAX_TIMEOUT, SILENT_AFTER = 0.5, 1.0, 0.3
HEARTBEAT_EVERY, REPEAT_AFTER, REPEAT_SNAPSHOT_AFTER = 0.1, 0.2, 5.0
SNAPSHOT_EVERY, KEPT, DIGEST_EVERY, APPLIED_AT_ONCE = 10_000, 1000, 1000, 200
MAX_REQUEST, MAX_LOG = 4 << 20, 256 << 20  # In bytes.
Answer = asyncio.Future[Any]  # What a client waits for: Replies, or a status code with a text.


class Node:
    def __init__(self, address: str, members: list[str], disk: Disk) -> None:
        self.address, self.members = address, members
        self.others = [member for member in members if member != address]
        self.majority = len(members) // 2 + 1
        # All that happens to the node comes through here, as a function to call.
        self.events: asyncio.Queue[Callable[[], None]] = asyncio.Queue()
        self.turn_taken, self.writing = asyncio.Event(), False
        # What is to be sent to each member that is connected.
        self.streams: dict[str, asyncio.Queue[messages.PeerMessage]] = {}

        # The disk has these, too, or soon will.
        self.disk = disk
        self.term, self.vote, snapshot, entries = disk.load()
        self.log = Log(entries)
        self.snapshot_index: int = snapshot.index
        self.unsaved: Entries = []
        self.promises: list[Callable[[], None]] = []  # To be kept when it has them.

        self.machine = Machine(snapshot)
        self.commit = self.applied = self.snapshot_index
        # A leader's clients, with the entry or with the round of heartbeats that they wait for.
        self.executing: dict[int, Answer] = {}
        self.queries: list[tuple[int, list[bytes], Answer]] = []
        self.digests: dict[int, dict[str, int]] = {}
        self.leader, self.heard_leader = "", 0.0
        self.restart_election_timer()
        self.role: Role = Follower(self)

    async def take_turns(self) -> None:
        """Waits until something happens. What happened meanwhile is dealt with together."""
        while True:
            (await self.events.get())()
            while not self.events.empty():
                self.events.get_nowait()()
            self.role.act()
            self.turn_taken.set()

    async def save(self) -> None:
        """Writes all changes together. What comes meanwhile is written, and sent, together next."""
        saved = self.term, self.vote
        while True:
            await self.turn_taken.wait()
            self.turn_taken.clear()
            promises, self.promises = self.promises, []
            entries, self.unsaved = self.unsaved, []
            state = self.term, self.vote
            too_long = self.disk.path.stat().st_size > MAX_LOG
            if self.applied - self.snapshot_index >= (1 if too_long else SNAPSHOT_EVERY):
                kept = 0 if too_long else KEPT  # For followers that are a little behind.
                del self.log.entries[: max(0, self.applied - kept - self.log.base)]
                self.snapshot_index = self.applied
                snapshot = self.machine.snapshot(self.log[self.applied])
                entries = self.log.entries.copy()
                await asyncio.to_thread(self.disk.replace, *state, entries, snapshot)
            elif entries or state != saved:
                self.writing = True
                await asyncio.to_thread(self.disk.append, *state, entries)
                self.writing = False
            saved = state
            for promise in promises:
                self.events.put_nowait(promise)

    # Messages.

    def receive(self, sender: str, message: messages.PeerMessage) -> None:
        kind = message.WhichOneof("kind")
        if kind is None:
            return
        body = getattr(message, kind)

        # Who hears a leader does not help others to depose it, and does not even take their term.
        recent = self.leader in self.streams and time.monotonic() < self.heard_leader + MIN_TIMEOUT
        hears_leader = self.leader == self.address or (recent and self.leader != sender)
        ignored = hears_leader and kind in ("pre_vote", "request_vote")
        if message.term > self.term and not ignored:
            self.term, self.vote, self.leader = message.term, "", ""
            self.become(Follower)
        current = message.term == self.term and not ignored
        if current and kind in ("append_entries", "heartbeat", "snapshot"):
            self.hear_leader(sender)

        # A request that is not current gets an answer that promises nothing.
        if kind == "pre_vote":
            reply = messages.PreVoteReply(proposed_term=body.proposed_term, round=body.round)
            reply.granted = current and body.proposed_term > self.term and self.is_as_new(body)
            self.send(sender, pre_vote_reply=reply)
        elif kind == "request_vote":
            reply = messages.RequestVoteReply(request_term=message.term)
            if current and self.vote in ("", sender) and self.is_as_new(body):
                self.vote, reply.granted = sender, True
                self.restart_election_timer()
            self.promise(sender, request_vote_reply=reply)
        elif kind == "append_entries" and current and has_gaps(body):
            say(f"ignores entries from {sender}: they have a gap, or are out of order")
        elif kind == "append_entries":
            reply = self.append_entries(body) if current else messages.AppendEntriesReply()
            self.promise(sender, append_entries_reply=reply)
        elif kind == "heartbeat":
            self.commit_up_to(body.commit if current else 0)
            self.send(sender, heartbeat_reply={"round": body.round if current else 0})
        elif kind == "snapshot" and current:
            self.install_snapshot(body)
            self.promise(sender, snapshot_reply={"index": body.index})
        elif kind == "digest":
            self.compare_digests(sender, body)
        elif current:
            self.role.receive_reply(sender, kind, body)

    def send(self, *to: str, **content: Any) -> None:
        """Sends a message to those that are connected. The rules repeat what gets lost."""
        message = messages.PeerMessage(**{"term": self.term} | content)
        for member in to:
            if member in self.streams and not self.streams[member].full():
                self.streams[member].put_nowait(message)

    def promise(self, *to: str, **content: Any) -> None:
        """Sends a message when the disk has all that led to it."""
        self.promises.append(partial(self.send, *to, term=self.term, **content))

    # Elections.

    def become(self, role: "type[Role]") -> None:
        before = self.role
        if role is Follower and isinstance(before, Follower):
            return
        for answer in [*self.executing.values(), *(query[-1] for query in self.queries)]:
            settle(answer, (grpc.StatusCode.UNAVAILABLE, "no longer the leader: perhaps executed"))
        self.executing, self.queries = {}, []
        self.restart_election_timer()
        self.role = role(self)
        if role is not type(before):
            say(f"{role.name} in term {self.term}")

    def restart_election_timer(self) -> None:
        self.election_time = time.monotonic() + random.uniform(MIN_TIMEOUT, MAX_TIMEOUT)

    def hear_leader(self, leader: str) -> None:
        self.become(Follower)
        if self.leader != leader:
            say(f"{leader} leads term {self.term}")
        self.leader, self.heard_leader = leader, time.monotonic()
        self.restart_election_timer()

    def is_as_new(self, request: Any) -> bool:
        """Whether the sender's log is as new as this one."""
        last = self.log.last
        return bool((request.last_term, request.last_index) >= (last.term, last.index))

    # The log and the machine.

    def append(self, entry: messages.Entry) -> None:
        self.log.entries.append(entry)
        self.unsaved.append(entry)

    def append_entries(self, request: messages.AppendEntries) -> messages.AppendEntriesReply:
        previous, last = request.previous_index, request.previous_index + len(request.entries)
        if not self.log.has(previous, request.previous_term):
            index = max(self.log.base, self.log.last_not_above(previous, request.previous_term))
            term = self.log[index].term
            return messages.AppendEntriesReply(index=previous, try_index=index, try_term=term)
        for index, entry in enumerate(request.entries, previous + 1):
            check_operations(entry)
            if not self.log.has(index, entry.term):
                if index <= self.commit:
                    raise Stop(f"the leader has another entry {index}, but it is committed")
                del self.log.entries[index - self.log.base :]
                self.append(entry)
        self.commit_up_to(min(request.commit, last))
        return messages.AppendEntriesReply(matched=True, index=last)

    def install_snapshot(self, snapshot: messages.Snapshot) -> None:
        if snapshot.index > self.commit and not self.log.has(snapshot.index, snapshot.term):
            say(f"takes over a snapshot of {snapshot.index} entries")
            last = messages.Entry(index=snapshot.index, term=snapshot.term, time=snapshot.time)
            self.log, self.machine = Log([last]), Machine(snapshot)
            self.commit = self.applied = snapshot.index
            self.snapshot_index = -SNAPSHOT_EVERY  # So it is saved now.
        self.commit_up_to(snapshot.index)

    def commit_up_to(self, index: int) -> None:
        self.commit = max(self.commit, min(index, self.log.last.index))

    def apply(self) -> None:
        for index in range(self.applied + 1, min(self.commit, self.applied + APPLIED_AT_ONCE) + 1):
            replies = [self.machine.execute(command) for command in self.log[index].commands]
            self.applied = index
            if index in self.executing:
                settle(self.executing.pop(index), messages.Replies(replies=replies))
            if index % DIGEST_EVERY == 0:
                digest = messages.Digest(index=index, digest=self.machine.digest)
                self.send(*self.others, term=0, digest=digest)
                self.compare_digests(self.address, digest)
                self.digests = {i: self.digests[i] for i in self.digests if i > index - 100_000}

    def compare_digests(self, member: str, digest: messages.Digest) -> None:
        digests = self.digests.setdefault(digest.index, {})
        digests[member] = digest.digest
        own = digests.get(self.address)
        if own is not None and sum(other != own for other in digests.values()) >= self.majority:
            raise Stop(f"the machine differs from most others after entry {digest.index}")


class Role:
    """Has what only this role needs, and does what is due after each turn. The next replaces it."""

    name = ""

    def __init__(self, node: Node) -> None:
        self.node = node

    def act(self) -> None:
        self.node.apply()
        if time.monotonic() >= self.node.election_time:
            self.node.become(PreCandidate)

    def receive_reply(self, sender: str, kind: str, reply: Any) -> None:
        """Ignores a reply to an earlier role."""

    def ask(self, request: Any, answer: Answer) -> None:
        """Takes the Commands or Keys of a client."""
        settle(answer, messages.Replies(leader=self.node.leader))


def settle(answer: Answer, result: Any) -> None:
    if not answer.done():  # Otherwise the client has gone.
        answer.set_result(result)


class Follower(Role):
    name = "follower"


class PreCandidate(Role):
    """Asks whether it would be elected, so that no term is wasted."""

    name = "pre-candidate"

    def __init__(self, node: Node) -> None:
        super().__init__(node)
        node.leader = ""
        self.votes = {node.address}
        self.round = random.getrandbits(63)
        request = messages.PreVote(proposed_term=node.term + 1, round=self.round)
        request.last_index, request.last_term = node.log.last.index, node.log.last.term
        node.send(*node.others, pre_vote=request)

    def receive_reply(self, sender: str, kind: str, reply: Any) -> None:
        if kind == "pre_vote_reply" and reply.granted and reply.round == self.round:
            self.votes.add(sender)
            if len(self.votes) >= self.node.majority:
                self.node.become(Candidate)


class Candidate(Role):
    name = "candidate"

    def __init__(self, node: Node) -> None:
        super().__init__(node)
        node.term, node.vote = node.term + 1, node.address
        self.votes = {node.address}
        position = {"last_index": node.log.last.index, "last_term": node.log.last.term}
        node.promise(*node.others, request_vote=position)

    def receive_reply(self, sender: str, kind: str, reply: Any) -> None:
        if kind == "request_vote_reply" and reply.granted and reply.request_term == self.node.term:
            self.votes.add(sender)
            if len(self.votes) >= self.node.majority:
                self.node.become(Leader)


@dataclass
class Progress:
    """What the leader knows about a member, itself included."""

    next_index: int
    match_index: int = 0
    round: int = 0  # The last heartbeat that it has repeated,
    heard: float = 0.0  # and when.
    awaited: int = 0  # Its match_index when it has answered the last message.
    repeat_at: float = 0.0  # When to repeat that message; 0 if it was answered.


class Leader(Role):
    name = "leader"

    def __init__(self, node: Node) -> None:
        super().__init__(node)
        node.leader = node.address
        self.first_index = node.log.last.index + 1
        self.progress = {member: Progress(self.first_index) for member in node.members}
        self.own, self.next_heartbeat = self.progress[node.address], 0.0
        # Entries of earlier terms are committed only together with one of this term (§5.4.2).
        self.append([])

    def ask(self, request: Any, answer: Answer) -> None:
        is_query = isinstance(request, messages.Keys)
        parts = request.keys if is_query else request.commands
        if self.node.role is not self:
            super().ask(request, answer)
        elif not 1 <= len(parts) <= 1024 or (not is_query and request.ByteSize() > MAX_REQUEST):
            settle(answer, (grpc.StatusCode.INVALID_ARGUMENT, "not 1 to 1,024, or over 4 MiB"))
        elif is_query:
            self.node.queries.append((self.own.round + 1, list(parts), answer))
        elif not all(c.WhichOneof("operation") and (c.number or not c.client) for c in parts):
            settle(answer, (grpc.StatusCode.INVALID_ARGUMENT, "unknown operation, or number 0"))
        else:
            self.append(parts)
            self.node.executing[self.node.log.last.index] = answer

    def append(self, commands: Any) -> None:
        last, now = self.node.log.last, time.time_ns() // 1000
        entry = messages.Entry(index=last.index + 1, term=self.node.term, commands=commands)
        entry.time = max(now, last.time)
        self.node.append(entry)
        self.node.promises.append(partial(setattr, self.own, "match_index", entry.index))

    def receive_reply(self, sender: str, kind: str, reply: Any) -> None:
        follower = self.progress[sender]
        if kind == "heartbeat_reply":
            follower.round, follower.heard = reply.round, time.monotonic()
        elif kind == "snapshot_reply" or (kind == "append_entries_reply" and reply.matched):
            follower.match_index = min(reply.index, follower.awaited)
            follower.next_index = follower.match_index + 1
            if follower.match_index == follower.awaited:
                follower.repeat_at = 0.0
        elif kind == "append_entries_reply" and reply.index == follower.next_index - 1:
            index = self.node.log.last_not_above(reply.try_index, reply.try_term)
            follower.next_index, follower.repeat_at = index + 1, 0.0

    def act(self) -> None:
        node, now = self.node, time.monotonic()
        index = self.majority_has("match_index")
        if index > node.commit and node.log[index].term == node.term:
            node.commit_up_to(index)
        node.apply()

        # Until its first entry is committed, a leader does not know what else is.
        ready = self.first_index <= node.commit == node.applied
        confirmed, queries = self.majority_has("round"), node.queries
        while ready and queries and queries[0][0] <= confirmed:
            _, keys, answer = queries.pop(0)
            replies = [node.machine.read(key) for key in keys]
            settle(answer, messages.Replies(replies=replies))
        wanted = queries and queries[-1][0] > self.own.round == confirmed
        if wanted or now >= self.next_heartbeat:
            self.next_heartbeat = now + HEARTBEAT_EVERY
            self.own.round += 1
            for member in node.others:
                commit = min(node.commit, self.progress[member].match_index)
                node.send(member, heartbeat={"round": self.own.round, "commit": commit})

        for member, follower in self.progress.items():
            if member not in node.streams:
                follower.repeat_at = 0.0
            elif not node.writing and follower.repeat_at <= now < follower.heard + SILENT_AFTER:
                self.send_entries(member, follower, now)

    def majority_has(self, what: str) -> int:
        values = sorted(getattr(member, what) for member in self.progress.values())
        return int(values[-self.node.majority])

    def send_entries(self, member: str, follower: Progress, now: float) -> None:
        node, previous = self.node, follower.next_index - 1
        if previous < node.log.base:  # It needs entries that were removed.
            follower.awaited, follower.repeat_at = node.applied, now + REPEAT_SNAPSHOT_AFTER
            self.sending = asyncio.create_task(self.send_snapshot(member))
            return
        # Until it is known where the logs match, the message has no entries.
        matches = follower.match_index == previous
        entries = node.log.batch(follower.next_index) if matches else []
        if entries or not matches:
            follower.awaited, follower.repeat_at = previous + len(entries), now + REPEAT_AFTER
            request = messages.AppendEntries(previous_index=previous, entries=entries)
            request.previous_term, request.commit = node.log[previous].term, node.commit
            node.send(member, append_entries=request)

    async def send_snapshot(self, member: str) -> None:
        node = self.node
        snapshot = await asyncio.to_thread(node.machine.snapshot(node.log[node.applied]))
        if self.node.role is self:
            self.node.send(member, snapshot=snapshot)
