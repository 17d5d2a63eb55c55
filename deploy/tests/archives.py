"""Mistakes and the loss of all disks are undone from a real S3 server, by the commands and the policy of the manual.

$WRITE_SECONDS says for how long clients write before a FLUSHALL, while leaders and the archiver are killed.
"""

import contextlib
import itertools
import json
import os
import re
import shutil
import subprocess
import time
from collections.abc import Callable
from datetime import datetime

from common import RAFT, Site, attempt, block, call, run, until, variables_of

HOSTS = ["127.0.0.1", "127.0.0.2", "127.0.0.3"]
PASSWORD = "hush"
FAILOVER_EVERY = 5  # seconds
PLACE = "s3:my-bucket/raft"
ARCHIVE, CHECK, FIND, IMPORT = (
    block("backups.md", text) for text in ("raft archive", "raft status", "--since", "--dry-run")
)
VERIFY = CHECK.splitlines()[1]


class Archives(Site):
    def setUp(self) -> None:
        super().setUp()
        (self.folder / "raft").symlink_to(RAFT)
        policy = json.loads(block("backups.md", "Statement", "json"))
        self.env = os.environ | self.start_s3(policy) | {"PATH": f"{self.folder}:{os.environ['PATH']}"}
        self.env |= {"RAFT_CLUSTER_MEMBERS": ",".join(f"n{host[-1]}={host}" for host in HOSTS)}
        self.env |= {"RAFT_CLUSTER_SECRET": "the secret of three nodes", "RAFT_CLIENT_PASSWORD": PASSWORD}

    def settings(self, host: str) -> dict[str, str]:
        return self.env | {"RAFT_NAME": f"n{host[-1]}", "RAFT_DATA": str(self.folder / host)}

    def serve(self, host: str) -> subprocess.Popen[bytes]:
        return self.start(RAFT, "serve", env=self.settings(host))

    def cli(self, host: str, *words: str) -> str:
        return run(RAFT, "cli", "--at", host, *words, env=self.env)

    def leader(self) -> str:
        return until("a leader", lambda: [host for host in HOSTS if "master" in self.cli(host, "role")])[0]

    def shell(self, script: str) -> str:
        return run("sh", "-ec", script, env=self.env)

    def keep_writing(self) -> tuple[dict[str, float], Callable[[], None]]:
        """Returns the times at which numbers were acknowledged, and a function that ends the writes."""
        numbers, acknowledged = itertools.count(), {}

        def add() -> None:
            number = next(numbers)
            with contextlib.suppress(OSError):
                if call(HOSTS[number % 3], self.env["RAFT_CLIENT_PASSWORD"], "SADD", "numbers", str(number)) == ":1":
                    acknowledged[str(number)] = time.time()

        return acknowledged, self.repeat(add, 0.01)

    def restore_all(self, *words: str) -> set[str]:
        """Restores onto empty disks, and returns the numbers that the new cluster has."""
        for host in HOSTS:
            shutil.rmtree(self.folder / host)
            run(RAFT, "restore", *words, env=self.settings(host))
            self.serve(host)
        return set(self.cli(self.leader(), "--raw", "SMEMBERS", "numbers").split())

    def reported_end(self) -> float:
        found = re.search(r" to ([-:.\w]+Z)", self.shell(CHECK.splitlines()[0]))
        return datetime.fromisoformat(found[1]).timestamp() if found else 0

    def test_a_key_and_then_all_disks_are_lost(self) -> None:
        nodes = {host: self.serve(host) for host in HOSTS}
        archivers = [self.start(*ARCHIVE.split(), env=self.env)]

        def supervise() -> None:
            if archivers[-1].poll() is not None:
                archivers.append(self.start(*ARCHIVE.split(), env=self.env))

        end_supervision = self.repeat(supervise, 1)
        until("an archive", lambda: "restores from" in self.shell(CHECK))
        acknowledged, end_writes = self.keep_writing()
        self.cli(self.leader(), "HSET", "cart:7", "apples", "3")

        self.shell("raft cli acl setuser default '>new'")
        self.env |= {"RAFT_CLIENT_PASSWORD": "new"}
        for host in HOSTS:
            nodes[host].terminate()
            nodes[host].wait()
            nodes[host] = self.serve(host)
            until("all are healthy", lambda: "survives 1 more" in self.shell("raft status"))
        rotated = time.time()
        until("it archives with the new password", lambda: self.reported_end() > rotated)

        self.s3.terminate()
        self.s3.wait()
        down = time.time()
        until("a warning", lambda: "archive-failing" in attempt(RAFT, "doctor", env=self.env).stdout)
        self.cli(self.leader(), "EVAL", "redis.call('del', 'cart:' .. 3 + 4)", "0")
        time.sleep(max(0, down + 60 - time.time()))
        self.resume_s3()

        found = until("the deletion", lambda: [it for it in self.shell(FIND).splitlines() if "del cart:7" in it])
        imported = self.shell(IMPORT.replace("83001", found[0].split()[3]))
        self.assertIn("add cart:7", imported)
        until("enough writes", lambda: len(acknowledged) > 500)
        undone = time.time()
        until("the import is archived", lambda: self.reported_end() > undone)
        reported = self.reported_end()
        end_supervision()
        for process in (*archivers, *nodes.values()):
            process.kill()
            process.wait()
        end_writes()

        self.assertNotIn("gap", self.shell(VERIFY))
        expected = {number for number, at in acknowledged.items() if at <= reported}
        self.assertEqual(expected - self.restore_all(PLACE), set())
        self.assertEqual(self.cli(self.leader(), "HGET", "cart:7", "apples"), "3\n")
        self.assertGreater(len(expected), 500)
        print(f"{len(expected)} writes up to the reported moment are there; ", end="", flush=True)

    def test_the_key_is_held_to_its_policy(self) -> None:
        run("rclone", "touch", f"{PLACE}/a", env=self.s3_admin)
        for words in ("lsf s3:my-bucket/", "rcat --s3-no-check-bucket s3:my-bucket/b", f"deletefile {PLACE}/a"):
            refused = attempt("rclone", "--retries=1", *words.split(), input="x", env=self.env)
            self.assertIn("AccessDenied", refused.stderr, words)

    def test_a_flush_is_undone_from_an_encrypted_archive(self) -> None:
        password = run("rclone", "obscure", "a long password").strip()
        self.env |= variables_of(block("backups.md", "crypt", "ini").replace("OBSCURED", password))
        place = self.env["BACKUP_TO"]
        archive, verify = (it.replace(PLACE, place) for it in (ARCHIVE, VERIFY))
        nodes = {host: self.serve(host) for host in HOSTS}
        archiver = self.start(*archive.split(), env=self.env)
        until("a full backup", lambda: self.shell(verify))
        acknowledged, end_writes = self.keep_writing()
        second = attempt(*archive.split(), env=self.env)
        self.assertEqual((second.returncode, "another archiver" in second.stderr), (73, True), second)
        failovers = max(1, int(os.environ.get("WRITE_SECONDS", "10")) // FAILOVER_EVERY)
        for failover in range(failovers):
            if failover % 60 == 0:
                archiver.kill()
                archiver = self.start(*archive.split(), env=self.env)
            leader = self.leader()
            nodes[leader].kill()
            time.sleep(FAILOVER_EVERY / 2)
            nodes[leader] = self.serve(leader)
            time.sleep(FAILOVER_EVERY / 2)
        end_writes()
        self.assertIn("stored and checked", self.shell(f"raft backup --to {place}"))
        self.cli(self.leader(), "FLUSHALL")

        find = f"raft inspect {place} --keys numbers | grep FLUSHALL"
        before = until("the flush in the archive", lambda: self.shell(find)).split()[3]
        archiver.terminate()
        self.assertEqual(archiver.wait(), 0)
        for node in nodes.values():
            node.kill()
            node.wait()
        self.assertNotIn("gap", self.shell(verify))
        stored = subprocess.check_output(["rclone", "cat", PLACE], env=self.s3_admin)
        self.assertEqual([text in stored for text in (b"RCLONE", b"numbers", b"archiver")], [True, False, False])
        wrong_key = self.settings(HOSTS[0]) | {"RCLONE_CONFIG_S3_ACCESS_KEY_ID": "typo"}
        refused = attempt(RAFT, "restore", place, env=wrong_key)
        self.assertEqual(refused.returncode, 69, refused)
        self.assertRegex(refused.stderr, "InvalidAccessKeyId|Forbidden")
        self.assertGreater(len(acknowledged), 20)
        self.assertEqual(set(acknowledged) - self.restore_all(place, "--until", before), set())
        print(f"{len(acknowledged)} acknowledged writes are there, after {failovers} failovers; ", end="", flush=True)
