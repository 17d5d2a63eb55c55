"""The script raft-backup, with a folder and with a real S3 server."""

import ctypes
import itertools
import json
import os
import signal
import time
from pathlib import Path

from common import RAFT, ROOT, Site, attempt, block, run, until


class Backups(Site):
    def setUp(self):
        super().setUp()
        (self.folder / "raft").symlink_to(RAFT)
        self.env = os.environ | {"PATH": f"{self.folder}:{os.environ['PATH']}", "BACKUP_KEEP": "2"}
        self.env |= {"RAFT_CLUSTER_MEMBERS": "127.0.0.1", "RAFT_CLUSTER_SECRET": "the secret of a single node"}
        self.env |= {"RAFT_CLIENT_PASSWORD": "hush"}
        self.node = self.found("first")

    def found(self, data):
        node = self.start(RAFT, "serve", "--data", self.folder / data, env=self.env)
        until("a cluster", lambda: run(RAFT, "cli", "set", "a", "1", env=self.env))
        return node

    def backup(self):
        time.sleep(1)  # names differ by the second
        return attempt(ROOT / "deploy/raft-backup", env=self.env)

    def keeps_the_newest(self, listing):
        done = [self.backup() for _ in range(3)]
        self.assertEqual([it.returncode for it in done], [0, 0, 0], done)
        kept = [Path(it.stdout.splitlines()[0]).name for it in done[1:]]
        self.assertEqual(listing(), kept)

        self.node.kill()
        self.assertNotEqual(self.backup().returncode, 0)
        self.assertEqual(listing(), kept)

        self.found("second")
        self.assertEqual([self.backup().returncode for _ in range(3)], [0, 0, 0])
        self.assertEqual((len(listing()), set(kept) - set(listing())), (4, set()))

    def test_a_folder(self):
        self.env["BACKUP_TO"] = str(self.folder / "my backups")
        self.keeps_the_newest(lambda: sorted(os.listdir(self.env["BACKUP_TO"])))

    def test_s3(self):
        policy = json.loads(block("backups.md", "Statement", "json"))
        policy["Statement"][-1]["Action"].append("s3:DeleteObject")
        self.env |= self.start_s3(policy)
        self.keeps_the_newest(lambda: sorted(run("rclone", "lsf", self.env["BACKUP_TO"], env=self.s3_admin).split()))

    def test_a_key_that_may_not_delete(self):
        self.env |= self.start_s3(json.loads(block("backups.md", "Statement", "json"))) | {"BACKUP_KEEP": "1"}
        done = [self.backup() for _ in range(2)]
        self.assertEqual([(it.returncode, "AccessDenied" in it.stderr) for it in done], [(0, False), (0, True)], done)

    def test_an_encrypted_remote_that_writes_in_place(self) -> None:
        self.env |= {"RCLONE_CONFIG_VAULT_TYPE": "crypt", "RCLONE_CONFIG_VAULT_REMOTE": str(self.folder / "nas")}
        self.env |= {"RCLONE_CONFIG_VAULT_PASSWORD": run("rclone", "obscure", "right").strip()}
        self.env |= {"BACKUP_TO": "vault:raft/daily"}
        run(RAFT, "cli", "setrange", "large", "2000000", "x", env=self.env)

        def stored() -> list[str]:
            return run("rclone", "lsf", "--recursive", "--files-only", "vault:", env=self.env).split()

        slow = self.start(ROOT / "deploy/raft-backup", env=self.env | {"RCLONE_BWLIMIT": "200k"}, process_group=0)
        until("the upload begins", lambda: any(it.is_file() for it in (self.folder / "nas").rglob("*")))
        os.killpg(slow.pid, signal.SIGKILL)
        self.assertEqual([Path(it).suffix for it in stored()], [".unfinished"])

        noisy = self.env | {"RCLONE_PROGRESS": "true", "RCLONE_EXCLUDE": "*.raft", "RCLONE_DRY_RUN": "true"}
        path = run(ROOT / "deploy/raft-backup", env=noisy).split()[-1]
        self.assertIn("2 keys", run(RAFT, "restore", path, "--save", self.folder / "saved.raft", env=noisy))
        self.assertIn("has passed", run(RAFT, "restore", "vault:raft/daily", "--drill", env=noisy))

        mistyped = self.env | {"RCLONE_CONFIG_VAULT_PASSWORD": run("rclone", "obscure", "rihgt").strip()}
        for words in ("backup --to", "archive", "inspect"):
            refused = attempt(RAFT, *words.split(), "vault:raft/daily", env=mistyped)
            self.assertEqual((refused.returncode, "check the password" in refused.stderr), (69, True), refused)

    def test_wrong_settings_are_named(self):
        for variable, value in ("BACKUP_TO", "here"), ("BACKUP_TO", "s3://b"), ("BACKUP_KEEP", "0"):
            refused = attempt(ROOT / "deploy/raft-backup", env=self.env | {"BACKUP_TO": "/proc/x", variable: value})
            self.assertEqual((refused.returncode, refused.stderr.split()[1]), (2, variable))


class EnvFiles(Site):
    """Compares the units' check of their env files with systemd's own parser."""

    PIECES = (b"", b"a", b" ", b"'", b'"', b"\\", b"\n", b"\r\n", b"#", b"\0", "ü".encode(), b"\xfc", b"\xef\xbb\xbf")

    def setUp(self):
        super().setUp()
        self.systemd = ctypes.CDLL(str(next(Path("/usr/lib").glob("*/systemd/libsystemd-shared-*.so"))))
        self.systemd.log_set_max_level(0)

    def names_loaded_from(self, file):
        entries = ctypes.POINTER(ctypes.c_char_p)()
        self.systemd.load_env_file(None, bytes(file), ctypes.byref(entries))
        return {entry.partition(b"=")[0] for entry in itertools.takewhile(bool, entries if entries else ())}

    def test_the_check_fails_if_systemd_loses_a_setting(self):
        file, codes = self.folder / "backup.env", {}
        for pieces in itertools.product(self.PIECES, repeat=3):
            file.write_bytes(b"BACKUP_TO=%s\nBACKUP_KEEP=2\n" % b"".join(pieces))
            if not {b"BACKUP_TO", b"BACKUP_KEEP"} <= self.names_loaded_from(file):
                codes[pieces] = attempt(RAFT, "check-config", "--systemd", file).returncode
        self.assertGreater(len(codes), 100)
        self.assertEqual([pieces for pieces, code in codes.items() if code != 64], [])
