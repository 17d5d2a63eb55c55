#!/usr/bin/env python3
"""Makes the frozen bytes, by another MessagePack implementation and from docs/internals/wire.md alone.

    python3 -m venv /tmp/venv && /tmp/venv/bin/pip install msgpack==1.2.4
    /tmp/venv/bin/python make.py

writes, as lines of `name: hex`:
    values.txt   one value of each kind of everything
    older.txt    kinds that have grown since, as they were encoded before: read, never written again
    frames.txt   whole frames
    grown.txt    the same, as a newer version might encode them: with fields that we do not know
    refused.txt  frames of which only the body is wrong

Structs and enums are tuples here, lists are lists. Must never be made to agree with what the Rust
code says: frozen bytes are what all versions agree on. A changed line is another format.
"""

import pathlib
import struct

import msgpack


def position(index, term):
    return (term, index)


U64 = 2**64 - 1
BLOB = bytes(range(256)) + b"\xff" * 44  # 300 bytes: needs bin 16

BLANK = (1,)
PLAIN = (1, b"SET a 1")
COMMAND = (2, [PLAIN, (1, b"")])
ENTRY_BLANK = (position(1, 1), 0, BLANK)
ENTRY_COMMAND = (position(70_000, 300), 1_700_000_000_000_000, COMMAND)


def raft(message, term=7):
    return (1, term, message)


def envelope(content, group=0):
    return (group, content)


PRE_VOTE = (1, 8, position(5, 3), 99)
PRE_VOTE_WITHOUT_ROUND = (1, 8, position(5, 3))
FORWARD = (2, 12, 7, [(1, b"INCR n"), (2, b"GET n")], 11, True, 9, 300)
FORWARD_WITHOUT_FIRST = (2, 12, 7, [(1, b"INCR n"), (2, b"GET n")])
HEARTBEAT = (7, 99, 70_000, 1_700_000_000_000_000, [(3, True, 2_000_000)])
MEMBERSHIP = ([1, 2, U64],)
LEARNER, CONTACT = (300, True, [2]), (300, b"4", b"h4:17001", b"h4:7001")
MEMBERSHIP_CHANGING = ([1, 2], 70_000, [1, 300], [LEARNER], [CONTACT])
MEMBERSHIP_LEASED = (*MEMBERSHIP_CHANGING, 25_000)
SNAPSHOT_META_WITHOUT_LEVEL = (position(70_000, 300), 1_700_000_000_000_000, MEMBERSHIP)
SNAPSHOT_META_WITHOUT_WALL = SNAPSHOT_META_WITHOUT_LEVEL + (2,)
SNAPSHOT_META = SNAPSHOT_META_WITHOUT_WALL + (1_700_000_000_500_000,)
ROLES = ([300], [2])
FORGETFUL = (12, 99, (8, 5, False, 3, 0))
TRUST = (14, 99)
VOTE = (4, 8, False, 1_700_000_000_000_000, 2)
SNAPSHOT_PART = (4, 7, SNAPSHOT_META, 2**32, 65_536, BLOB)
SNAPSHOT_PART_REPLY = (5, position(70_000, 300), 131_072)
HEALTH_WITHOUT_CONSENT = (12, [], [], False, (1,), False, False, b"", [], 0)
NO_HASHES = (0, [(1, 0, False)])
RECORD = (10, NO_HASHES, (1,), NO_HASHES, 300, b"\x02ok")
DIGEST = (2**64 - 1, 70_000, 0)
DIGESTS = [(10 + kind, NO_HASHES, (kind,), NO_HASHES, 300, b"\x02ok", DIGEST, [7]) for kind in (2, 3, 4)]
FINISHED = (15, *DIGESTS[1][1:], True)
HASHES = (300, [(2, 2**64 - 1, False, 300), (70_000, 0, True, 300)])
HASHED_DIGESTS = [(10 + kind, HASHES, (kind,), HASHES) for kind in (2, 3, 4)]
HEALTH_DEFAULTS = ([], 0, *((1,),) * 5, False)  # of the fields after the sentinel
HEALTH_WITHOUT_SENTINEL = (
    12,
    [(300, 70_000, (1,)), (9, 300, (3,))],
    [((9, 300, (2,)), U64)],
    True,
    (3,),
    True,
    False,
)

VALUES = {
    "ids/zero": 0,
    "ids/127": 127,
    "ids/128": 128,
    "ids/256": 256,
    "ids/65536": 65_536,
    "ids/2^32": 2**32,
    "ids/max": U64,
    "position": position(5, 3),
    "position/zero": position(0, 0),
    "position/max": position(U64, U64),
    "membership": MEMBERSHIP,
    "membership/nobody": ([],),
    "membership/changing": MEMBERSHIP_CHANGING,
    "membership/leased": MEMBERSHIP_LEASED,
    "snapshot_meta": SNAPSHOT_META,
    "payload/blank": BLANK,
    "payload/level": (3, 2),
    "payload/clock": (4, 1_700_000_000_000_000),
    "payload/members": (5, MEMBERSHIP_CHANGING),
    "payload/command": COMMAND,
    "payload/command/empty": (2, []),
    "payload/command/16": (2, [(1, bytes([i])) for i in range(16)]),
    "item/plain": PLAIN,
    "item/plain/300": (1, BLOB),
    "item/session": (2, 70_000 * 1024 + 3, 12, b"SET a 1"),
    "item/open_session": (3,),
    "item/outcome": (4, 1024, 1),
    "item/close_session": (5, 70_000 * 1024 + 3),
    "item/origin": [6, 300, 70_000, 9, 8],
    "entry/blank": ENTRY_BLANK,
    "entry/command": ENTRY_COMMAND,
    "operation/command": (1, b"SET a 1"),
    "operation/query": (2, b"GET a"),
    "operation/session": (3, U64, 300, b"SET a 1"),
    "operation/open_session": (4,),
    "operation/outcome": (5, 1024, 1),
    "operation/close_session": (6, 1024),
    "not_appended/not_leader": (1,),
    "not_appended/busy": (2,),
    "not_appended/full": (3,),
    "outcome/done": (1, [b"+OK\r\n", b":2\r\n"]),
    "outcome/read_at": (3, 70_000, 9),
    "outcome/not_appended": (2, (1,)),
    "message/pre_vote": PRE_VOTE,
    "message/pre_vote_reply": (2, 8, True, 99),
    "message/request_vote": (3, position(5, 3)),
    "message/request_vote/handed_over": (11, position(5, 3)),
    "message/timeout_now": (10,),
    "message/forgetful": FORGETFUL,
    "message/remind": (13, position(5, 3)),
    "message/trust": TRUST,
    "message/ask_for_entries": (15, position(5, 3)),
    "message/lent_entries": (16, position(5, 3), position(4, 2), [ENTRY_BLANK]),
    "message/request_vote_reply": VOTE,
    "message/append_entries": (5, position(69_999, 299), [ENTRY_COMMAND, ENTRY_BLANK], 69_998),
    "message/append_entries/probe": (5, position(4, 2), [], 0),
    "message/append_entries_reply/matched": (6, (1, 70_000)),
    "message/append_entries_reply/mismatched": (6, (2, 70_000, position(60_000, 2))),
    "message/heartbeat": HEARTBEAT,
    "message/heartbeat_reply": (8, 99, False, 2, 1_700_000_000_000_000),
    "message/heartbeat_reply/full": (8, 99, True, 2, 1_700_000_000_000_000),
    "message/snapshotted": (9, position(70_000, 300)),
    "append_outcome/matched": (1, 70_000),
    "append_outcome/mismatched": (2, 70_000, position(60_000, 2)),
    "content/raft": raft(PRE_VOTE),
    "content/forward": FORWARD,
    "content/forward_reply": (3, 12, (1, [b":1\r\n", b":1\r\n"])),
    "content/snapshot_part": SNAPSHOT_PART,
    "content/snapshot_part/question": (4, 7, SNAPSHOT_META, 2**32, 0, b""),
    "content/snapshot_part_reply": SNAPSHOT_PART_REPLY,
    "content/forward_reply_part": (6, 12, 2**32, 65_536, BLOB),
    "content/forward_reply_taken": (7, 12, 131_072),
    "content/introduction": (8, [300, 70_000], 9),
    "content/recognition": (9, 70_000, 300, position(70_000, 300)),
    "content/kept": (10, position(70_000, 300)),
    "content/offer": (11, 300),
    "content/health": (*HEALTH_WITHOUT_SENTINEL, b"a.example:26379"),
    "content/health/well": (12, [], [], False, (1,), False, True, b""),
    "content/health/damaged_log": (12, [], [], False, (2,), False, True, b""),
    "content/ask_held": (13,),
    "content/held": (14, [70_000, 300]),
    "envelope/raft": envelope(raft(PRE_VOTE)),
    "envelope/forward": envelope(FORWARD),
    "envelope/forward_reply": envelope((3, 12, (2, (2,))), group=3),
    "envelope/snapshot_part": envelope(SNAPSHOT_PART),
    "envelope/snapshot_part_reply": envelope(SNAPSHOT_PART_REPLY, group=3),
    "payload/fence": (6, 300, True),
    "payload/roles/standbys": (7, ([], [], [300], [7])),
    "payload/roles/sites": (7, ([], [], [], [], [[b"d"], [b"a", b"b"]])),
    "payload/roles/inherited": (7, ([], [], [], [7], [[], []], [(7, 8)])),
    "payload/roles/mandate": (7, ([], [], [], [], [[], []], [], (300, 8, 7))),
    "item/version": (7, 300),
    "item/origin/ahead": (6, 300, 70_000, 9, 8, 200),
    "snapshot_meta/fenced": (*SNAPSHOT_META, [(2, 300, 70_000)]),
    "message/stamped": (17, 300, (6, (1, 70_000))),
    "message/fenced": (18, 300),
    "content/introduction/generation": (8, [300, 70_000], 9, 300, [], 0, False),
    "content/introduction/addresses": (8, [300, 70_000], 9, 0, [b"a:17001", b"b:17001"], 5, True),
    "content/recognition/generation": (9, 70_000, 300, position(70_000, 300), 5, 300, True),
    "message/trust/generation": (*TRUST, 300),
    "message/forgetful/established": (12, 99, (6, (1, 70_000)), True, False),
    "message/request_vote_reply/last": (4, 8, True, 0, 11, position(5, 3)),
    "message/heartbeat/start": (7, 99, 0, 0, [], (300, 70_000, True)),
    "content/forward/generation": (*FORWARD, 300),
    "content/forward/revoked": (*FORWARD, 0, 10),
    "content/health/heard": (12, [], [], False, (1,), False, False, b"", [2, 300], 300),
    "content/health/consent": (*HEALTH_WITHOUT_CONSENT, (2, 70_000)),
    "content/health/held_by_setting": (*HEALTH_WITHOUT_CONSENT, (3,)),
    "content/health/held_by_archiver": (*HEALTH_WITHOUT_CONSENT, (4,)),
    "content/health/reluctant": (*HEALTH_WITHOUT_CONSENT, (1,), (2,)),
    "content/health/set_aside": (*HEALTH_WITHOUT_CONSENT, (1,), (3,)),
    "content/health/disputed": (*HEALTH_WITHOUT_CONSENT, (1,), (4,)),
    "content/health/everyone": (*HEALTH_WITHOUT_CONSENT, (1,), (1,), (2,)),
    "content/health/loopback": (*HEALTH_WITHOUT_CONSENT, (1,), (1,), (3,)),
    "content/health/password": (*HEALTH_WITHOUT_CONSENT, (1,), (1,), (4, 2**64 - 1)),
    "content/health/requires_tls": (*HEALTH_WITHOUT_CONSENT, *((1,),) * 5, True),
    "content/health/refuses_some": (*HEALTH_WITHOUT_CONSENT, (1,), (1,), (1,), (1,), (2,)),
    "content/health/refuses_all": (*HEALTH_WITHOUT_CONSENT, (1,), (1,), (1,), (1,), (3,)),
    "content/health/refuses_most": (*HEALTH_WITHOUT_CONSENT, (1,), (1,), (1,), (1,), (4,)),
    "content/health/slow_disk": (*HEALTH_WITHOUT_CONSENT, (1,), (1,), (1,), (2,)),
    "content/health/slow_links": (*HEALTH_WITHOUT_CONSENT, (1,), (1,), (1,), (3,)),
    "content/health/held_up": (*HEALTH_WITHOUT_CONSENT, (1,), (1,), (1,), (4,)),
    "content/health/behind": (*HEALTH_WITHOUT_CONSENT, (1,), (1,), (1,), (5,)),
    "content/outcomes/records": (15, (1, (9, 300, [RECORD, *DIGESTS, FINISHED]), 70_000)),
    "content/outcomes/request": (15, (2, 300, True, 70_000)),
    "content/outcomes/repair": (15, (3, 70_000, DIGESTS[0])),
    "content/link_trial/timed_out": (16, (1, 70_000)),
    "content/link_trial/start": (16, (2, 300)),
    "content/link_trial/probe": (16, (3, 300, bytes(4))),
    "content/link_trial/echo": (16, (4, 300, bytes(4))),
    "content/link_trial/measured": (16, (5, 300, 70_000)),
    "payload/roles": (7, ROLES),
    "snapshot_meta/roles": (*SNAPSHOT_META_WITHOUT_LEVEL, 12, 0, [], ROLES),
    "message/heartbeat/released": (7, 99, 300, 0, [], (0, 0, False), 300, [2]),
    "message/heartbeat_reply/budget": (8, 99, False, 12, 0, (300, 2**30, 60_000_000)),
    "message/lent_entries/commit": (16, position(5, 3), position(4, 2), [ENTRY_BLANK], 5),
}

OLDER = {
    "message/pre_vote": PRE_VOTE_WITHOUT_ROUND,
    "message/pre_vote_reply": (2, 8, True),
    "message/heartbeat": (7, 99, 70_000),
    "message/heartbeat_reply": (8, 99),
    "message/heartbeat_reply/full": (8, 99, True),
    "message/request_vote_reply": (4, 8, False, 1_700_000_000_000_000),
    "snapshot_meta": SNAPSHOT_META_WITHOUT_LEVEL,
    "content/raft": raft(PRE_VOTE_WITHOUT_ROUND),
    "envelope/raft": envelope(raft(PRE_VOTE_WITHOUT_ROUND)),
    "content/forward": FORWARD_WITHOUT_FIRST,
    "envelope/forward": envelope(FORWARD_WITHOUT_FIRST),
    "content/health": HEALTH_WITHOUT_SENTINEL,
    "content/introduction/generation": (8, [300, 70_000], 9, 300),
    "content/outcomes/records": (15, (1, (9, 300, [(10, HASHES), *HASHED_DIGESTS]), 70_000)),
    "content/outcomes/repair": (15, (3, 70_000, HASHED_DIGESTS[0])),
    "content/outcomes/request": (15, (2, 300, True)),
}


NO_SITES = [[], []]
NO_MANDATE = (0, 0, 0)
OMITTED = [
    (MEMBERSHIP, (0, [], [], [], 0)),
    (([],), (0, [], [], [], 0)),
    (MEMBERSHIP_CHANGING, (0,)),
    (ROLES, ([], [], NO_SITES, [], NO_MANDATE)),
    (([], []), ([], [], NO_SITES, [], NO_MANDATE)),
    (VALUES["payload/roles/standbys"][1], (NO_SITES, [], NO_MANDATE)),
    (VALUES["payload/roles/sites"][1], ([], NO_MANDATE)),
    (VALUES["payload/roles/inherited"][1], (NO_MANDATE,)),
    (SNAPSHOT_META, ([], ([], []))),
    (VALUES["snapshot_meta/fenced"], (([], []),)),
    (FORWARD, (0, 0)),
    (VALUES["content/forward/generation"], (0,)),
    (HEARTBEAT, ((0, 0, False), 0, [])),
    (VALUES["message/heartbeat/start"], (0, [])),
    (VALUES["message/heartbeat_reply"], ((0, 0, 0),)),
    (VALUES["message/heartbeat_reply/full"], ((0, 0, 0),)),
    (FORGETFUL[2], ((0, 0, 0),)),
    (VALUES["message/lent_entries"], (0,)),
    (VOTE, (position(0, 0),)),
    (FORGETFUL, (False, False)),
    (TRUST, (0,)),
    (VALUES["content/introduction"], (0, [], 0, False)),
    (VALUES["content/recognition"], (0, 0, False)),
    *((value, HEALTH_DEFAULTS[len(value) - 8 :]) for name, value in VALUES.items() if name.startswith("content/health")),
    (RECORD, ((0, 0, 0), [], False)),
    *((record, (False,)) for record in DIGESTS),
]


def grown(value):
    """The value with fields at the end of each struct and enum that version 1 does not have."""
    if isinstance(value, list):
        return [grown(element) for element in value]
    # As long as all later fields are empty, these are left out.
    for short, defaults in OMITTED:
        if value == short:
            value += defaults
    if isinstance(value, tuple):
        return tuple(grown(field) for field in value) + TOMORROW
    return value


TOMORROW = (
    None,
    -1,
    0.5,
    b"bin",
    "a string",
    [[], [1, [2, {"nested": [3]}]]],
    {"a": 1, b"b": [2], 3: {}},
    msgpack.ExtType(5, b"extension"),
    msgpack.ExtType(6, b""),
    msgpack.Timestamp(1, 2),
    (9, 9, 9),
)


def crc32c(blob):
    """Castagnoli's, bit by bit, reflected (polynomial 0x82f63b78)."""
    crc = 0xFFFFFFFF
    for byte in blob:
        crc ^= byte
        for _ in range(8):
            crc = (crc >> 1) ^ (0x82F63B78 if crc & 1 else 0)
    return crc ^ 0xFFFFFFFF


assert crc32c(b"123456789") == 0xE3069283  # the check value that catalogues give for CRC-32C


def pack(value):
    return msgpack.packb(value, use_bin_type=True)


def frame(lane, cluster, sender, boot, receiver, envelopes, reserved=0):
    body = envelopes if isinstance(envelopes, bytes) else pack(envelopes)
    ids = (cluster, sender, boot, receiver)
    head = struct.pack("<4sBBHQQQQI", b"RFT1", 1, lane, reserved, *ids, len(body))
    assert len(head) == 44
    return head + struct.pack("<I", crc32c(head + body)) + body


CLUSTER, BOOT = 0x1122334455667788, 5 << 32 | 0xDEADBEEF
CONTROL = [envelope(raft(HEARTBEAT))]
BULK = [envelope(SNAPSHOT_PART), envelope(SNAPSHOT_PART_REPLY)]
LOG = [envelope(raft((5, position(69_999, 299), [ENTRY_COMMAND], 69_998))), envelope(FORWARD)]

FRAMES = {
    "frame/empty": frame(0, CLUSTER, 1, BOOT, 2, []),
    "frame/control": frame(0, CLUSTER, 1, BOOT, 2, CONTROL),
    "frame/log": frame(1, CLUSTER, U64, BOOT, 2, LOG),
    "frame/bulk": frame(2, CLUSTER, 1, BOOT, 2, BULK),
}

GROWN = {name: pack(grown(value)) for name, value in VALUES.items() if isinstance(value, tuple)}
GROWN["frame/empty"] = frame(0, CLUSTER, 1, BOOT, 2, [], reserved=0xFFFF)
GROWN["frame/control"] = frame(0, CLUSTER, 1, BOOT, 2, grown(CONTROL))
GROWN["frame/log"] = frame(1, CLUSTER, U64, BOOT, 2, grown(LOG), reserved=1)
GROWN["frame/bulk"] = frame(2, CLUSTER, 1, BOOT, 2, grown(BULK))

UNKNOWN_PAYLOAD = (position(5, 3), 0, (1000, b"of tomorrow"))
BODIES = {
    "nothing": b"",
    "no messagepack": b"\xc1",
    "a map": pack({}),
    "cut": pack(CONTROL)[:-1],
    "trailing": pack(CONTROL) + b"\x00",
    "a term that is text": pack([envelope(raft(HEARTBEAT, term="7"))]),
    "unknown content": pack([envelope((1000, 1, 2))]),
    "unknown message": pack(CONTROL + [envelope(raft((1000, 1)))]),
    "unknown payload": pack([envelope(raft((5, position(4, 2), [UNKNOWN_PAYLOAD], 0)))]),
}
REFUSED = {name: frame(0, CLUSTER, 1, BOOT, 2, body) for name, body in BODIES.items()}


def write(name, lines):
    text = "".join(f"{key}: {blob.hex()}\n" for key, blob in lines.items())
    (pathlib.Path(__file__).parent / name).write_text(text)


write("values.txt", {key: pack(value) for key, value in VALUES.items()})
write("older.txt", {key: pack(value) for key, value in OLDER.items()})
write("frames.txt", FRAMES)
write("grown.txt", GROWN)
write("refused.txt", REFUSED)
