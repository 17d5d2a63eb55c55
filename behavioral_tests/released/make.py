#!/usr/bin/env python3
"""Writes a small data folder with a released program, for the tests of every later one.

    behavioral_tests/released/make.py PROGRAM VERSION

makes the folder VERSION beside this file: the configuration `n1.toml` of a cluster of one, its data in
`n1/`, and `answers.txt`, what the program answered (`request -> reply`, as `processes/released.rs` asks
it). Files are cut behind their last byte that is not zero: `lengths.txt` says how long they were.
"""

import os
import re
import shutil
import signal
import sys
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[2] / "tools"))

from launcher import PEER_OFFSET, SENTINEL_OFFSET, Launcher, executable, until

BEFORE = ["SET plain value", "SET empty ''", "SET until 2100 EXAT 4102444800", "SET counted 41", "INCR counted",
          "SET gone x", "DEL gone", "MSET a 1 b 2 c 3", "RAFT.SESSION OPEN"]
BEHIND = ["SET after snapshot", "APPEND plain s"]
QUESTIONS = ["GET plain", "GET empty", "EXPIRETIME until", "GET counted", "EXISTS gone", "MGET a b c", "GET after",
             "DBSIZE"]


def words(line):
    return ["" if word == "''" else word for word in line.split()]


def main(program, version):
    here = Path(__file__).resolve().parent / version
    with Launcher(executable(program), parent=None) as launcher:
        (node,) = launcher.cluster(count=1, secret=True).nodes
        port, made = node.port, node.data.parent

        def ask(line):
            return node.connect(timeout=5).raw_call(*words(line))

        node.start()
        until(lambda: ask("SET ready 1") == b"+OK\r\n", 20, what="the node serves")
        session = [ask(line) for line in BEFORE][-1][1:-2].decode()
        again = [f"RAFT.DO {session} {number} INCR once" for number in (1, 2)]
        for line in again[0], "RAFT.SNAPSHOT", *BEHIND, again[1]:
            ask(line)
        questions = QUESTIONS + again + [f"RAFT.OUTCOME {session} 2", "GET once"]
        answers = [(line, ask(line)) for line in questions]
        node.kill(signal.SIGTERM)
        shutil.rmtree(here / "n1", ignore_errors=True)
        (here / "n1").mkdir(parents=True)
        text = (made / "n1.toml").read_text().replace(f"127.0.0.1:{port + SENTINEL_OFFSET}", "off")
        (here / "n1.toml").write_text(re.sub(rf":{port}\b", ":CLIENT", text).replace(f":{port + PEER_OFFSET}", ":PEER"))
        lengths = []
        for file in sorted(os.listdir(made / "n1")):
            content = (made / "n1" / file).read_bytes()
            (here / "n1" / file).write_bytes(content.rstrip(b"\0"))
            lengths.append(f"{file} {len(content)}\n")
        (here / "lengths.txt").write_text("".join(lengths))
        lines = [f"{line} -> {reply.decode().encode('unicode_escape').decode()}\n" for line, reply in answers]
        (here / "answers.txt").write_text("".join(lines))


main(*sys.argv[1:])
