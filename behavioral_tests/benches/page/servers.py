"""The servers that are measured side by side. Each is killed with its `ExitStack`."""

import contextlib
import json
import os
import subprocess
import tempfile
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path

from beside_version import is_free

FREE = filter(is_free, range(7700, 9000))


@dataclass
class Server:
    """The process that takes the requests, and what `raft bench` needs to reach it."""

    name: str
    port: int
    pid: int
    variables: dict[str, str] = field(default_factory=dict)
    host: str = "127.0.0.1"

    def cpu(self) -> float:
        """The seconds that its threads have run. Those that have ended count, too (proc_pid_stat(5))."""
        times = Path(f"/proc/{self.pid}/stat").read_text().rsplit(")", 1)[1].split()[11:13]
        return sum(map(int, times)) / os.sysconf("SC_CLK_TCK")

    def peak(self) -> float:
        """The most memory that it has had, in MiB."""
        return int(Path(f"/proc/{self.pid}/status").read_text().split("VmHWM:")[1].split()[0]) / 1024


def output(*words: object, variables: dict[str, str] | None = None) -> str:
    """What a program prints, even if it fails."""
    environment = os.environ | (variables or {})
    return subprocess.run(list(map(str, words)), env=environment, capture_output=True, text=True, check=False).stdout


def first(servers: list[Server], serves: Callable[[Server], bool]) -> Server:
    for _ in range(200):
        for server in filter(serves, servers):
            return server
        time.sleep(0.1)
    raise TimeoutError(f"{servers[0].name} does not serve")


def etcd_command(program: str, address: str, peers: dict[str, str]) -> list[str]:
    """`peers` has each member's address for its peers, by its address for clients."""
    own, peer = f"http://{address}", f"http://{peers[address]}"
    members = ",".join(f"{name}=http://{each}" for name, each in peers.items())
    flags = f"--listen-client-urls {own} --advertise-client-urls {own} --listen-peer-urls {peer}"
    return [program, *f"{flags} --initial-advertise-peer-urls {peer} --initial-cluster {members} --name {address}".split()]


def etcd_leads(program: str, address: str) -> bool:
    told = output(f"{program}ctl", f"--endpoints={address}", "endpoint", "status", "-w", "json")
    states = [each["Status"] for each in json.loads(told or "null") or []]
    return any(state.get("leader") == state["header"]["member_id"] for state in states)


class Bed(contextlib.ExitStack):
    def __init__(self, raft: str) -> None:
        super().__init__()
        self.raft = raft
        self.nodes: dict[str, list[Server]] = {}  # of each of our clusters, by its name
        self.folder = Path(self.enter_context(tempfile.TemporaryDirectory(dir="/var/tmp")))

    def start(self, words: list[object], variables: dict[str, str] | None = None) -> int:
        environment, folder, quiet = os.environ | (variables or {}), tempfile.mkdtemp(dir=self.folder), subprocess.DEVNULL
        process = subprocess.Popen(list(map(str, words)), env=environment, cwd=folder, stdout=quiet, stderr=quiet)
        self.callback(self.enter_context(process).kill)
        return process.pid

    def certificate(self, name: str) -> list[str]:
        """Returns the files of a new certificate, its key and its authority."""

        def make(name: str, more: str) -> None:
            new = f"openssl req -x509 -noenc -newkey ec -pkeyopt ec_paramgen_curve:P-256 -subj /CN={name}"
            words = f"{new} -keyout {name}.key -out {name}.crt -addext {more}".split()
            subprocess.run(words, cwd=self.folder, check=True, capture_output=True)

        if not (self.folder / "ca.crt").exists():
            make("ca", "keyUsage=critical,keyCertSign")
        names = f"subjectAltName=DNS:{name}.raft.internal,DNS:raft.internal"
        make(name, f"{names} -addext basicConstraints=CA:FALSE -CA ca.crt -CAkey ca.key")
        return [str(self.folder / file) for file in (f"{name}.crt", f"{name}.key", "ca.crt")]

    def master(self, servers: list[Server], tls: bool) -> Server:
        variables = {"RAFT_CACERT": str(self.folder / "ca.crt")} if tls else {}
        role = [self.raft, "cli", "--at"]
        found = first(servers, lambda it: "master" in output(*role, f"127.0.0.1:{it.port}", "role", variables=variables))
        found.variables = variables
        return found

    def ours(self, name: str, nodes: int = 3, tls: bool = False, lease: str = "", program: str = "") -> Server:
        program = program or self.raft
        ports, folder, started = [next(FREE) for _ in range(nodes)], tempfile.mkdtemp(dir=self.folder), []
        members = ",".join(f"127.0.0.1:{port}" for port in ports)
        # Versions before 0.6.0 generate no secret, and do not have this flag.
        flags = ["--insecure"] if b"--insecure" in subprocess.check_output([program, "init", "--help"]) else []
        subprocess.check_output([program, "init", folder, *flags, "--members", members])
        for number, port in enumerate(ports, 1):
            values = [*self.certificate(str(number)), "required", "required"] if tls else []
            keys = (f"RAFT_TLS_{key}" for key in ("CERTIFICATE", "KEY", "AUTHORITY", "CLIENTS", "PEERS"))
            pid = self.start([program, "serve", "--config", f"{folder}/n{number}.toml"], dict(zip(keys, values)))
            started.append(Server(name, port, pid))
        leader, self.nodes[name] = self.master(started, tls), started
        if lease:
            subprocess.check_output([self.raft, "set", "lease", lease, "--at", members])
        return leader

    def redis(self, name: str, program: str = "redis-server", tls: bool = False, fsync: str = "always") -> Server:
        port = next(FREE)
        settings = f"--bind 127.0.0.1 --appendonly yes --appendfsync {fsync} --auto-aof-rewrite-percentage 0"
        words: list[object] = [program, *settings.split(), "--save", "", "--port", 0 if tls else port]
        if tls:
            own, key, authority = self.certificate("redis")
            words += ["--tls-port", port, "--tls-cert-file", own, "--tls-key-file", key]
            words += ["--tls-ca-cert-file", authority, "--tls-auth-clients", "no"]
        return self.master([Server(name, port, self.start(words))], tls)

    def etcd(self, program: str) -> Server:
        ports = [next(FREE) for _ in range(3)]
        peers = {f"127.0.0.1:{port}": f"127.0.0.1:{next(FREE)}" for port in ports}
        started = [Server("etcd", port, self.start([*etcd_command(program, f"127.0.0.1:{port}", peers)])) for port in ports]
        return first(started, lambda it: etcd_leads(program, f"127.0.0.1:{it.port}"))
