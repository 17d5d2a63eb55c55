"""A FLUSHALL and the loss of all disks are undone from a real S3 server, by the commands of the manual.

$WRITE_SECONDS says for how long clients write before that, while leaders and the archiver are killed.
"""

import contextlib
import itertools
import os
import shutil
import subprocess
import time

from common import RAFT, Site, attempt, blocks, call, run, until

HOSTS = ["127.0.0.1", "127.0.0.2", "127.0.0.3"]
PASSWORD = "hush"
FAILOVER_EVERY = 5  # seconds


class Archives(Site):
    def setUp(self) -> None:
        super().setUp()
        (self.folder / "raft").symlink_to(RAFT)
        self.env = os.environ | self.start_s3() | {"PATH": f"{self.folder}:{os.environ['PATH']}"}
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

    def test_a_flush_is_undone(self) -> None:
        archive, find, restore, verify = blocks("archive.md")
        nodes = {host: self.serve(host) for host in HOSTS}
        archiver = self.start(*archive.split(), env=self.env)
        until("a full backup", lambda: run(*verify.split(), env=self.env))
        numbers, acknowledged = itertools.count(), set()

        def add() -> None:
            number = next(numbers)
            with contextlib.suppress(OSError):
                if call(HOSTS[number % 3], PASSWORD, "SADD", "numbers", str(number)) == ":1":
                    acknowledged.add(str(number))

        writers = [self.repeat(add, 0.01) for _ in range(3)]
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
        for end in writers:
            end()
        self.cli(self.leader(), "FLUSHALL")

        found = until("the flush in the archive", lambda: run("sh", "-c", find, env=self.env))
        for process in (archiver, *nodes.values()):
            process.kill()
            process.wait()
        self.assertNotIn("gap", run(*verify.split(), env=self.env))
        restore = restore.replace("83001", found.split()[1])
        refused = attempt(*restore.split(), env=self.settings(HOSTS[0]) | {"RCLONE_CONFIG_S3_ACCESS_KEY_ID": "typo"})
        self.assertEqual((refused.returncode, "Forbidden" in refused.stderr), (69, True), refused)
        for host in HOSTS:
            shutil.rmtree(self.folder / host)
            run(*restore.split(), env=self.settings(host))
            self.serve(host)
        restored = set(self.cli(self.leader(), "--raw", "SMEMBERS", "numbers").split())
        self.assertGreater(len(acknowledged), 20)
        self.assertEqual(acknowledged - restored, set())
        print(f"{len(acknowledged)} acknowledged writes are there, after {failovers} failovers; ", end="", flush=True)
