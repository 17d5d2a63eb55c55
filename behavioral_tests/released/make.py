#!/usr/bin/env python3
"""Writes a small data folder with a released program, for the tests of every later one.

    behavioral_tests/released/make.py PROGRAM VERSION

makes the folder VERSION beside this file: the configuration `n1.toml` of a cluster of one, its data in
`n1/`, and `answers.txt`, what the program answered (`request -> reply`, as `processes/released.rs` asks
it). Files are cut behind their last byte that is not zero: `lengths.txt` says how long they were.
"""

import os
import pathlib
import re
import shutil
import socket
import subprocess
import sys
import tempfile
import time


def free_port():
    """A port for clients whose peers' port is free, too."""
    for port in range(12000, 22000):
        with socket.socket() as client, socket.socket() as peer:
            try:
                client.bind(("127.0.0.1", port))
                peer.bind(("127.0.0.1", port + 10000))
                return port
            except OSError:
                pass
    sys.exit("no free port")


def ask(port, words):
    """The whole reply to one request, as it came."""
    with socket.create_connection(("127.0.0.1", port), 5) as stream:
        parts = [word.encode() for word in words]
        stream.sendall(b"*%d\r\n" % len(parts) + b"".join(b"$%d\r\n%s\r\n" % (len(p), p) for p in parts))
        return read(stream.makefile("rb"))


def read(replies):
    line = replies.readline()
    size = int(line[1:-2]) if line[:1] in b"$*" else -1
    if line[:1] == b"$" and size >= 0:
        return line + replies.read(size + 2)
    return line + b"".join(read(replies) for _ in range(size if line[:1] == b"*" else 0))


BEFORE = ["SET plain value", "SET empty ''", "SET until 2100 EXAT 4102444800", "SET counted 41", "INCR counted",
          "SET gone x", "DEL gone", "MSET a 1 b 2 c 3", "RAFT.SESSION OPEN"]
BEHIND = ["SET after snapshot", "APPEND plain s"]
QUESTIONS = ["GET plain", "GET empty", "EXPIRETIME until", "GET counted", "EXISTS gone", "MGET a b c", "GET after",
             "DBSIZE"]


def words(line):
    return ["" if word == "''" else word for word in line.split()]


def main(program, version):
    here = pathlib.Path(__file__).resolve().parent / version
    port = free_port()
    with tempfile.TemporaryDirectory() as folder:
        made = pathlib.Path(folder, "c")
        member = f"127.0.0.1:{port}"
        subprocess.run([program, "init", made, "--members", member], check=True, stdout=subprocess.DEVNULL)
        node = subprocess.Popen([program, "serve", "--config", made / "n1.toml"], stderr=subprocess.DEVNULL)
        try:
            end = time.time() + 20
            while True:
                try:
                    if ask(port, ["SET", "ready", "1"]) == b"+OK\r\n":
                        break
                except OSError:
                    pass
                assert time.time() < end, "the node does not serve"
                time.sleep(0.05)
            session = [ask(port, words(line)) for line in BEFORE][-1][1:-2].decode()
            ask(port, ["RAFT.DO", session, "1", "INCR", "once"])
            ask(port, ["RAFT.SNAPSHOT"])
            for line in BEHIND:
                ask(port, words(line))
            ask(port, ["RAFT.DO", session, "2", "INCR", "once"])
            again = [f"RAFT.DO {session} {number} INCR once" for number in (1, 2)]
            questions = QUESTIONS + again + [f"RAFT.OUTCOME {session} 2", "GET once"]
            answers = [(line, ask(port, words(line))) for line in questions]
        finally:
            node.terminate()
            node.wait()
        shutil.rmtree(here / "n1", ignore_errors=True)
        (here / "n1").mkdir(parents=True)
        text = (made / "n1.toml").read_text().replace(f"127.0.0.1:{port + 20000}", "off")
        (here / "n1.toml").write_text(re.sub(rf":{port}\b", ":CLIENT", text).replace(f":{port + 10000}", ":PEER"))
        lengths = []
        for file in sorted(os.listdir(made / "n1")):
            content = (made / "n1" / file).read_bytes()
            (here / "n1" / file).write_bytes(content.rstrip(b"\0"))
            lengths.append(f"{file} {len(content)}\n")
        (here / "lengths.txt").write_text("".join(lengths))
        lines = [f"{line} -> {reply.decode().encode('unicode_escape').decode()}\n" for line, reply in answers]
        (here / "answers.txt").write_text("".join(lines))


main(*sys.argv[1:])
