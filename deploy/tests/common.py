"""What the tests of deploy/test share: hosts on a network of their own, processes, and the manual's commands."""

import itertools
import json
import os
import re
import subprocess
import sys
import tempfile
import textwrap
import threading
import time
import tomllib
import unittest
from contextlib import closing
from datetime import UTC, datetime
from pathlib import Path
from urllib.error import HTTPError
from urllib.request import ProxyHandler, build_opener

sys.path.append(str(Path(__file__).resolve().parents[2] / "tools"))

import launcher

ROOT = Path(__file__).resolve().parents[2]
PACKAGES = Path(os.environ["PACKAGES"])
RAFT = os.environ["RAFT"]
VERSION = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"]
PATIENCE = 120  # seconds
HOST_NUMBERS = itertools.count(1)
GATEWAY = "198.51.100.254"
GATEWAY_6 = "2001:db8::254"

for proxy in [name for name in os.environ if name.lower().endswith("_proxy")]:
    del os.environ[proxy]
os.environ.pop("AWS_CA_BUNDLE", None)


def attempt(*words, **more):
    more.setdefault("stdin", None if "input" in more else subprocess.DEVNULL)
    more.setdefault("timeout", 2 * PATIENCE)
    return subprocess.run(words, check=False, capture_output=True, text=True, **more)


def run(*words, **more):
    """Returns the output of a command that must succeed."""
    done = attempt(*words, **more)
    assert done.returncode == 0, f"{words}: {done.returncode}\n{done.stdout}{done.stderr}"
    return done.stdout


def until(what, look):
    """Returns the first true result of `look`. A failed command or connection counts as none."""
    return launcher.until(look, PATIENCE, 0.2, what=what, ignoring=(AssertionError, OSError))


def get(url, timeout=5):
    try:
        with build_opener(ProxyHandler({})).open(url, timeout=timeout) as response:
            return response.read().decode()
    except HTTPError as refusal:
        refusal.close()
        raise


def blocks(page, kind="console deploy"):
    """Returns the blocks of a page. Of a console, that is its commands without their output."""
    found = re.findall(rf"(?ms)^ *```{kind}\n(.*?)^ *```", (ROOT / "docs" / page).read_text())
    found = [textwrap.dedent(block).replace("\\\n", "") for block in found]
    return ["\n".join(re.findall(r"(?m)^\$ (.*)", it)) for it in found] if kind.startswith("console") else found


def block(page: str, text: str, kind: str = "console deploy") -> str:
    """Returns the first block of a page that has a text."""
    return next(it for it in blocks(page, kind) if text in it)


def variables_of(settings: str) -> dict[str, str]:
    return dict(line.split("=", 1) for line in settings.split())


def until_now(script: str) -> str:
    """Puts the present moment in the place of the manual's."""
    return script.replace("2027-01-31T14:05:00Z", datetime.now(UTC).isoformat())


def call(address, password, *words):
    """Returns a node's reply as it came, without the end of its line."""
    with closing(launcher.Connection(launcher.PORT, address, timeout=5)) as connection:
        connection.raw_call("AUTH", password)
        return connection.raw_call(*words).decode().strip()


class Site(unittest.TestCase):
    """A folder, a network, and names for its addresses."""

    has_only_ipv6 = False

    def setUp(self):
        self.assertEqual(run("ip", "route"), "", "run it by deploy/test, which gives it a network of its own")
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.names, self.hosts_file = {"localhost": "127.0.0.1"}, self.folder / "hosts"
        self.name()
        self.mount("--bind", self.hosts_file, "/etc/hosts")
        self.mount("-t", "tmpfs", "tmpfs", "/run")
        run("ip", "link", "set", "lo", "up")
        run("ip", "link", "add", "site", "up", "type", "bridge")
        self.addCleanup(run, "ip", "link", "delete", "site")
        run("ip", "address", "add", f"{GATEWAY}/24", "dev", "site")
        run("ip", "address", "add", f"{GATEWAY_6}/64", "dev", "site", "nodad")

    def mount(self, *words):
        run("mount", *words)
        self.addCleanup(run, "umount", "--lazy", words[-1])

    def name(self, names=None):
        """Changes the file in place, since containers have mounted it."""
        self.names |= names or {}
        with self.hosts_file.open("r+" if self.hosts_file.exists() else "w") as file:
            file.write("".join(f"{address} {name}\n" for name, address in self.names.items()).ljust(4096, "\n"))

    def plug_in(self):
        """Returns a new address, and the path of the network namespace that has it."""
        number = next(HOST_NUMBERS)
        prefix, length = ("2001:db8::", "64 nodad") if self.has_only_ipv6 else ("198.51.100.", "24")
        address, host = f"{prefix}{number}", f"host{number}"
        run("ip", "netns", "add", host)
        run("ip", "link", "add", host, "up", "master", "site", "type", "veth", "peer", "name", "net", "netns", host)
        for words in (f"address add {address}/{length} dev net", "link set net up", "link set lo up"):
            run("ip", "-n", host, *words.split())
        return address, f"/run/netns/{host}"

    def start(self, *words, **more):
        """Starts a process that ends with the test."""
        log = self.folder / f"{Path(words[0]).name}.log"
        return self.enterContext(launcher.Process(*words, log=log, stdin=subprocess.DEVNULL, **more)).popen

    def start_s3(self, policy: dict | None = None) -> dict[str, str]:
        """Starts an S3 server, and returns the manual's variables for it. Their key has a policy, or all rights."""
        settings = block("backups.md", "S3_TYPE", "ini")
        variables = variables_of(settings.replace("https://s3.example", "http://127.0.0.1:8333"))
        admin, user = (
            {"name": key, "credentials": [{"accessKey": key, "secretKey": "my-secret"}], "actions": ["Admin"]}
            for key in ("admin", "my-key")
        )
        self.s3_flags = ["-ip=127.0.0.1", "-dir=.", "-master.volumeSizeLimitMB=64", "-volume.max=16"]
        if policy:
            user |= {"actions": [], "policyNames": ["manual"]}
            tokens = {"tokenDuration": "1h", "maxSessionLength": "12h", "issuer": "test", "signingKey": "A" * 44}
            policies = [{"name": "manual", "document": policy}]
            iam = {"sts": tokens, "policy": {"defaultEffect": "Deny"}, "policies": policies}
            (self.folder / "iam.json").write_text(json.dumps(iam))
            self.s3_flags.append("-s3.iam.config=iam.json")
        (self.folder / "s3.json").write_text(json.dumps({"identities": [admin, user]}))
        self.s3_admin = os.environ | variables | {"RCLONE_CONFIG_S3_ACCESS_KEY_ID": "admin"}
        self.resume_s3()
        self.start("socat", f"UNIX-LISTEN:{self.folder}/s3.socket,fork", "TCP:127.0.0.1:8333")
        return variables

    def resume_s3(self) -> None:
        self.s3 = self.start("weed", "server", "-s3", "-s3.config=s3.json", *self.s3_flags, cwd=self.folder)
        touch = ("rclone", "touch", f"s3:my-bucket/other-{self.s3.pid}", "--retries=1", "--low-level-retries=1")
        until("S3", lambda: attempt(*touch, env=self.s3_admin).returncode == 0)

    def forward_s3(self, network: str) -> None:
        """Lets another network namespace reach that server at its own loopback address."""
        ends = ("TCP-LISTEN:8333,bind=127.0.0.1,fork", f"UNIX-CONNECT:{self.folder}/s3.socket")
        self.start("nsenter", f"--net={network}", "socat", *ends)

    def repeat(self, step, pause):
        """Calls `step` on a thread until the test ends, or the returned function is called."""
        ended, errors = threading.Event(), []

        def work():
            try:
                while not ended.wait(pause):
                    step()
            except Exception as error:
                errors.append(error)
                raise

        def end():
            ended.set()
            thread.join()
            self.assertEqual(errors, [])

        thread = threading.Thread(target=work)
        thread.start()
        self.addCleanup(end)
        return end

    def write(self, addresses, password, first=0):
        """Adds numbers to a set, at one node after the other. The returned function ends that, and checks
        that each number is there whose write was answered."""
        numbers, answered = itertools.count(first), []
        self.write_times: list[float] = []

        def add():
            number, known = next(numbers), addresses()
            try:
                if known and call(known[number % len(known)], password, "SADD", "numbers", str(number)) == ":1":
                    answered.append(number)
                    self.write_times.append(time.monotonic())
            except OSError:
                pass

        def check():
            end()
            self.assertGreater(len(answered), 20)
            for number in answered:
                self.assertEqual(call(addresses()[0], password, "SISMEMBER", "numbers", str(number)), ":1")
            print(f"{len(answered)} answered writes are there; ", end="", flush=True)

        end = self.repeat(add, 0.02)
        until("a first write", lambda: len(answered) > 20)
        return check


class Containers(Site):
    """A site with Podman, which has the image."""

    image = f"localhost/raft:{VERSION}"

    def setUp(self):
        super().setUp()
        self.podman = ["podman", "--root", f"{self.folder}/storage", "--storage-driver", "vfs", "--runtime", "runc"]
        self.podman += ["--cgroup-manager", "cgroupfs", "--events-backend", "none"]
        run(*self.podman, "load", "--input", PACKAGES / f"raft-{VERSION}-image.tar")
        # After a container ends, conmon starts Podman to clean up, which would create the storage again.
        users = ("pgrep", "--full", f"{self.folder}/storage")
        self.addCleanup(until, "Podman has ended", lambda: attempt(*users).returncode == 1)
        self.addCleanup(run, *self.podman, "rm", "--all", "--force", "--time", "0")

    def container(self, name, variables, *words):
        """Runs a container at a new address, which it returns. `words` are further flags, image and command."""
        address, network = self.plug_in()
        if "RCLONE_CONFIG_S3_ENDPOINT" in variables:
            self.forward_s3(network)
        flags = ["--name", name, "--hostname", name, "--network", f"ns:{network}", "--no-hosts", "--read-only"]
        flags += ["--volume", f"{self.hosts_file}:/etc/hosts:ro", "--cap-drop", "ALL", "--pull", "never"]
        flags += ["--ulimit", "nofile=1024", "--ulimit", "nproc=1024"]
        run(*self.podman, "run", *flags, *(f"--env={key}={value}" for key, value in variables.items()), *words)
        return address

    def end_container(self, name):
        """Stops a container, which must end well, and removes it."""
        run(*self.podman, "stop", name)
        self.assertEqual(run(*self.podman, "wait", name).strip(), "0", self.log(name))
        run(*self.podman, "rm", name)

    def log(self, name):
        return attempt(*self.podman, "logs", name).stderr
