"""The .deb and the tarball, on fresh Debian systems that run systemd, by the commands of the manual."""

import json
import os
import shutil
import time
from functools import partial
from pathlib import Path
from urllib.parse import urlencode

from common import PACKAGES, ROOT, VERSION, Site, attempt, block, blocks, get, run, until, until_now

NAMES = "abc"
CGROUPS = Path("/sys/fs/cgroup")
SHELL = ("env", "-i", "PATH=/usr/local/bin:/usr/bin:/usr/sbin:/bin", "bash", "-eo", "pipefail", "-c")
PRELUDE = "cd /root; trap 'journalctl --no-pager --lines 12 --unit raft\\* >&2' ERR"


class Hosts(Site):
    def boot(self, name):
        root = self.folder / name
        run("cp", "-a", os.environ["DEBIAN_ROOT"], root)
        address, network = self.plug_in()
        self.forward_s3(network)
        self.name({f"{name}.example": address, name: address})
        (root / "etc/hostname").write_text(name)
        binds = [f"--bind={self.folder}/home:/root", f"--bind-ro={self.hosts_file}:/etc/hosts"]
        binds.append(f"--bind-ro={shutil.which('rclone')}:/usr/bin/rclone")
        if name == "a":  # it has a data volume
            (self.folder / "volume/lost+found").mkdir(parents=True, mode=0o700)
            (self.folder / "volume").chmod(0o700)
            binds.append(f"--bind={self.folder}/volume:/var/lib/raft")
        flags = ["--boot", "--register=no", "--keep-unit", "--resolv-conf=off", f"--network-namespace-path={network}"]
        # Each systemd needs a cgroup of its own, in version 2 or in both of a hybrid.
        tops = [top for top in (CGROUPS, CGROUPS / "systemd", CGROUPS / "unified") if (top / "cgroup.procs").exists()]
        enter = ""
        for group in (top / f"{self.folder.name}-{name}" for top in tops):
            group.mkdir()
            self.addCleanup(until, "it is gone", partial(run, "find", group, "-type", "d", "-delete", "-print"))
            enter += f"echo $$ >{group}/cgroup.procs; "
        machine = self.start("sh", "-ec", enter + 'exec systemd-nspawn "$@"', "sh", "-D", root, *binds, *flags)
        self.addCleanup(machine.wait)
        self.addCleanup(machine.terminate)
        children = ("pgrep", "--parent", str(machine.pid), "--exact", "systemd")
        self.inits[name] = until(f"{name} boots", lambda: run(*children).strip())
        until(f"{name} is up", lambda: self.on(name, "systemctl is-active multi-user.target"))

    def on(self, name, script):
        return run("nsenter", "--all", "--target", self.inits[name], *SHELL, f"{PRELUDE}\n{script}")

    def on_all(self, script):
        return [self.on(name, script) for name in NAMES]

    def prometheus(self, path, **parameters):
        return json.loads(get(f"http://127.0.0.1:9090/api/v1/{path}?{urlencode(parameters)}"))["data"]

    def test_the_package_is_well_formed(self):
        (deb,) = PACKAGES.glob(f"raft_{VERSION}_*.deb")
        run("lintian", "--fail-on", "error,warning", deb)
        run("promtool", "test", "rules", ROOT / "deploy/monitoring/alerts.test.yaml")

    def test_the_service_and_check_config_read_an_env_file_alike(self) -> None:
        shutil.copytree(PACKAGES, self.folder / "home")
        self.inits = {}
        self.boot("b")
        self.on("b", f"apt-get install -y ./raft_{VERSION}_*.deb; mkdir -p /etc/raft")

        def check(text: str) -> str:
            (self.folder / "home/raft.env").write_text(f"{text}\nRAFT_STANDALONE=true\n")
            self.on("b", "systemctl stop raft; install -m 600 raft.env /etc/raft")
            return self.on("b", "raft check-config /etc/raft/raft.env >/dev/null 2>&1 || echo $?")

        line = "RAFT_CLIENT_PASSWORD=hush"
        for text in f"export {line}", f"\ufeff{line}", f"# C:\\\n{line}", f"OPTIONS='\n{line}", f"RAFT_NAME=a {line}":
            self.assertEqual(check(text), "64\n", text)
            said = self.on("b", "systemctl start raft || (journalctl --sync; journalctl --cursor-file=seen)")
            self.assertIn("systemd would ignore RAFT_CLIENT_PASSWORD", said, text)

        for value, cause in (
            ("a #b", "a comment"),
            ("'a' # b", "a comment"),
            ("$(openssl rand -hex 16)", "not expanded"),
        ):
            self.assertEqual(check(f"RAFT_CLIENT_PASSWORD={value}"), "64\n", value)
            self.assertIn(
                cause, self.on("b", "systemctl start raft || (journalctl --sync; journalctl --cursor-file=seen)")
            )

        # `raft cli` takes the password from the file, so it logs in only if it reads the same one as systemd.
        plain = ["a#b", "'a #b'", " a\r", r"'a\b$'", '"a b"', "it's", r'"a\b"']
        for value in [*plain, r"a\b", r'"a\"b"', '"a"b']:
            is_accepted = not check(f"RAFT_CLIENT_PASSWORD={value}")
            self.on("b", "systemctl start raft")
            is_same = "PONG" in self.on("b", "raft cli ping 2>&1 || true")
            self.assertEqual((is_accepted, is_same), (value in plain,) * 2, value)

    def test_from_nothing_to_production(self):
        shutil.copytree(PACKAGES, self.folder / "home")
        self.inits = {}
        for name in NAMES:
            self.boot(name)
        settings, start, status, pin, backups = blocks("production.md")
        login = status.splitlines()[0] + "\n"
        (unpack,) = blocks("install.md")
        begun = time.monotonic()
        self.on("a", settings)
        self.on("a", start)
        until("a says why it waits", lambda: "node b does not" in self.on("a", "systemctl status --full raft"))
        self.on("b", start)
        self.on("c", "\n".join([unpack, *start.splitlines()[1:]]))
        until("a cluster", lambda: "survives 1 more failure" in self.on("a", status))
        self.on_all(login + pin)
        for listed in self.on_all(backups):
            self.assertRegex(listed, r"raft-[0-9a-f]{16}-\d{8}T\d{6}Z\.raft")
        print(f"the commands took {time.monotonic() - begun:.0f} s; ", end="", flush=True)

        self.check_installation()
        password = self.on("a", "sudo sed -n s/^RAFT_CLIENT_PASSWORD=//p /etc/raft/raft.env").strip()
        check = self.write(lambda: [self.names[name] for name in NAMES], password)
        self.check_monitoring()
        for name in NAMES:
            self.on(name, "systemctl restart raft")
            until("it has caught up", lambda name=name: get(f"http://{name}:9001/readyz"))
        check()

        self.check_restoring(login, pin)
        self.check_following(login)

        self.on("b", "apt-get purge -y raft; test -f /var/lib/raft/superblock")
        self.assertNotEqual(attempt("nsenter", "-a", "-t", self.inits["b"], "pidof", "raft").returncode, 0)

    def check_restoring(self, login: str, pin: str) -> None:
        restore, from_s3 = (block("disasters.md", text) for text in ("sudo raft restore monday.raft &&", "systemd-run"))
        some_keys = block("backups.md", "import monday.raft")
        self.on("a", "cp /var/lib/raft-backups/*.raft monday.raft")
        self.on("a", login + "raft cli set mistake 1")
        self.assertIn("done: a, b, c vote", self.on("a", block("disasters.md", "--cluster")))
        self.assertEqual(self.on("c", login + "raft cli exists greeting mistake"), "1\n")
        self.on_all(restore)
        until("a new cluster", lambda: "survives 1 more failure" in self.on("c", login + "raft status"))
        self.assertEqual(self.on("c", login + "raft cli exists greeting numbers"), "1\n")
        self.on_all(f"{login}{pin}\ntest -f /var/lib/raft/aside-1/superblock; systemctl stop raft-archive")

        variables = " ".join(f"{name}={value}" for name, value in self.start_s3().items())
        self.on_all(f"printf '%s\\n' {variables} | install -m 600 /dev/stdin /etc/raft/backup.env")
        self.on("a", login + "raft cli set user:1 ada; systemctl start raft-backup raft-archive")
        self.on("a", f"{variables} rclone cat s3:my-bucket/raft --include '/raft-*' >monday.raft")
        self.assertIn("1 key", self.on("b", f"{login}raft cli del user:1\n{some_keys}"))
        entries = f"{variables} raft inspect --times s3:my-bucket/raft"
        until("an archive", lambda: "late" in self.on("a", f"{login}raft cli set late 1; {entries}"))
        restore = restore.replace("sudo raft restore monday.raft", until_now(from_s3))
        self.on("a", login + "raft cli flushall")
        until("the mistake is archived", lambda: "flushall" in self.on("a", entries).lower())
        self.on_all("systemctl stop raft; find /var/lib/raft -mindepth 1 -delete")
        self.on("b", "rmdir /var/lib/raft")
        self.on_all(restore)
        until("the keys are back", lambda: self.on("c", login + "raft cli exists greeting user:1 late") == "3\n")
        self.on("a", "systemctl stop raft-archive")

    def check_installation(self):
        self.assertIn("2", self.on("a", "raft demo -e 'incr hits' -e 'kill leader' -e 'incr hits'").split())
        self.assertEqual(self.on("a", "stat -c '%U %a' /var/lib/raft /var/lib/raft-backups"), "raft 700\n" * 2)
        notices = self.on("a", "zcat /usr/share/doc/raft/third-party-notices.gz")
        self.assertRegex(notices, r"==== libmimalloc-sys [^=]*Microsoft Corporation")
        self.assertIn("Lua.org, PUC-Rio", notices)
        units = "raft.service raft-backup.service raft-backup.timer raft-follow.service raft-archive.service"
        units += " raft-drill.service raft-drill.timer raft-proxy.service"
        self.assertEqual(self.on("a", f"systemd-analyze verify --man=no {units} 2>&1"), "")
        self.on("a", "systemd-analyze security --threshold=20 raft.service")
        complete = ". /usr/share/bash-completion/completions/raft; COMP_WORDS=(raft check-config --h); COMP_CWORD=2"
        self.assertEqual(self.on("a", complete + "; _raft raft; echo $COMPREPLY"), "--help\n")

    def check_following(self, login: str) -> None:
        address, network = self.plug_in()
        self.name({"old.example": address})
        options = ("--requirepass", "s3cret", "--save", "", "--repl-diskless-sync-delay", "0")
        self.start("nsenter", f"--net={network}", "redis-server", *options, cwd=self.folder)
        old = "REDIS_PASSWORD=s3cret raft switch redis://old.example:6379"
        (service,) = blocks("from-redis.md")
        self.on("a", login + "raft cli flushall\n" + service)
        until("it follows", lambda: "following" in self.on("a", login + "raft cli raft.link status"))
        self.on("a", "systemctl kill --signal KILL raft-follow")
        run("redis-cli", "-h", address, "-a", "s3cret", "set", "moved", "yes")
        until("it resumes", lambda: "yes" in self.on("a", login + "raft cli get moved"))
        self.on("a", f"{login}{old} --yes --pause 20s")
        until("it exits", lambda: self.on("a", "systemctl show -P ActiveState raft-follow") == "inactive\n")

    def check_monitoring(self):
        (scraping,) = blocks("production.md", "yaml")
        (self.folder / "prometheus.yml").write_text(
            "global: {scrape_interval: 1s, evaluation_interval: 1s}\n" + scraping
        )
        shutil.copy(self.folder / "a/usr/share/raft/alerts.yaml", self.folder)
        self.start("prometheus", "--config.file=prometheus.yml", "--storage.tsdb.path=series", cwd=self.folder)
        for panel in json.loads((self.folder / "a/usr/share/raft/dashboard.json").read_text())["panels"]:
            for target in panel["targets"]:
                query = target["expr"].replace("$instance", ".*").replace("$__rate_interval", "1m")
                until(query, lambda query=query: self.prometheus("query", query=query)["result"])

        def alerts():
            names = {alert["labels"]["alertname"] for alert in self.prometheus("alerts")["alerts"]}
            return names - {"RaftSlowDisk", "RaftSlowRequests"}  # one stall of a busy machine makes them pending

        until("no alerts", lambda: not alerts())
        self.on("c", "systemctl stop raft")
        until("alerts", lambda: alerts() == {"RaftNodeDown", "RaftSurvivesNoFailure", "RaftWarning"})
        self.on("c", "systemctl start raft")
        until("no alerts", lambda: not alerts())
