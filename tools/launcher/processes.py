"""Runs programs: to their end, in the background, or as servers that can be restarted."""

import contextlib
import os
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Self

from .connection import Connection
from .ports import LOCALHOST
from .waiting import holds_within

Variables = dict[str, str]
# Seconds within which a process prints a line or exits, on a busy machine too.
TIMEOUT = 60


def executable(program: str) -> str:
    """Returns a program's absolute path, because servers start in other directories."""
    return os.path.abspath(
        shutil.which(program) or sys.exit(f"{program} is not an executable file")
    )


def release_build(program: str) -> str:
    """Returns the program's absolute path. Refuses a debug build, whose figures would mislead."""
    path = shutil.which(os.path.abspath(program)) or shutil.which(program)
    advice = "run `cargo build --release`, and pass target/release/raft"
    if not path:
        sys.exit(f"{program} is not an executable file: {advice}")
    if b"debug build" in subprocess.check_output([path, "--version"], stderr=subprocess.STDOUT):
        sys.exit(f"{program} is a debug build: {advice}")
    return os.path.realpath(path)


def output(*words: object, variables: Variables | None = None, check: bool = False) -> str:
    """Returns what a program prints. Without `check`, it may fail."""
    environment = os.environ | (variables or {})
    done = subprocess.run(
        list(map(str, words)), env=environment, capture_output=True, text=True, check=False
    )
    if check and done.returncode:
        raise ChildProcessError(f"{done.args} exited with {done.returncode}: {done.stderr}")
    return done.stdout


def forget_settings() -> None:
    """Keeps the user's `RAFT_` variables from the programs that this one starts."""
    for name in [name for name in os.environ if name.startswith("RAFT_")]:
        del os.environ[name]


class Process:
    """One run of a program in the background. Leaving its `with` kills it."""

    def __init__(
        self,
        *words: object,
        log: Path | None = None,
        variables: Variables | None = None,
        **options: Any,
    ) -> None:
        """Appends its output to the log, if there is one. The options are those of `Popen`."""
        self.log = log
        with log.open("ab") if log else contextlib.nullcontext() as file:
            options = {
                "env": os.environ | (variables or {}),
                "stdout": file,
                "stderr": file,
            } | options
            self.popen: subprocess.Popen[bytes] = subprocess.Popen(list(map(str, words)), **options)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.kill()

    def is_running(self) -> bool:
        return self.popen.poll() is None

    def wait(self) -> int:
        return self.popen.wait(TIMEOUT)

    def kill(self, how: signal.Signals = signal.SIGKILL) -> None:
        """Sends the signal, closes the pipes, and waits until the process has exited."""
        with self.popen:
            self.popen.send_signal(how)

    def output(self) -> str:
        assert self.log, "the process has no log"
        return self.log.read_text(errors="replace")

    def expect(self, text: str) -> None:
        """Waits until the log has this text."""
        holds_within(lambda: text in self.output() or not self.is_running(), TIMEOUT, 0.02)
        assert text in self.output(), f"{text!r} is not in:\n{self.output()}"

    def send(self, line: str) -> None:
        """Writes to its input, which must be a pipe. If it has exited, `receive` tells."""
        assert self.popen.stdin
        with contextlib.suppress(BrokenPipeError):
            os.write(self.popen.stdin.fileno(), f"{line}\n".encode())

    def receive(self) -> str:
        """Reads a line of its output, which must be a pipe. It is empty if the process has exited."""
        assert self.popen.stdout
        return self.popen.stdout.readline().decode()


@dataclass(eq=False)
class Server:
    """A server that can be killed and started again. The first command serves the clients."""

    name: str
    port: int
    pid: int = 0
    host: str = LOCALHOST
    commands: list[list[object]] = field(default_factory=list)
    environment: Variables = field(default_factory=dict)
    # What `raft cli` and `raft bench` need to connect.
    client_variables: Variables = field(default_factory=dict)
    # The working directory.
    directory: Path = Path()
    data: Path = Path()
    log_file: Path = Path(os.devnull)
    # Whether it is out of the reach of the terminal's Ctrl-C.
    is_detached: bool = False
    processes: list[Process] = field(default_factory=list)

    @property
    def address(self) -> str:
        return f"{self.host}:{self.port}"

    def start(self) -> None:
        for command in self.commands:
            process = Process(
                *command,
                log=self.log_file,
                variables=self.environment,
                cwd=self.directory,
                start_new_session=self.is_detached,
            )
            self.processes.append(process)
        self.pid = self.processes[0].popen.pid

    def kill(self, how: signal.Signals = signal.SIGKILL) -> None:
        """Sends the signal, and waits until the server has exited."""
        for process in self.processes:
            process.kill(how)
        self.processes.clear()

    def has_failed(self) -> bool:
        """Whether it has exited without a call of `kill`."""
        return not all(process.is_running() for process in self.processes)

    @contextlib.contextmanager
    def killed(self) -> Iterator[None]:
        self.kill()
        yield
        self.start()

    @contextlib.contextmanager
    def paused(self) -> Iterator[None]:
        for process in self.processes:
            process.popen.send_signal(signal.SIGSTOP)
        yield
        for process in self.processes:
            process.popen.send_signal(signal.SIGCONT)

    def connect(self, timeout: float | None = None) -> Connection:
        return Connection(self.port, self.host, timeout)

    def cli(self, raft: str, *words: object) -> str:
        """Returns what `raft cli` prints for a command, which may fail. It can use TLS."""
        return output(raft, "cli", "--at", self.address, *words, variables=self.client_variables)

    def log(self) -> str:
        return self.log_file.read_text(errors="replace") if self.log_file.exists() else ""

    def cpu(self) -> float:
        """Returns the CPU seconds of all threads, including those that have exited."""
        times = Path(f"/proc/{self.pid}/stat").read_text().rsplit(")", 1)[1].split()[11:13]
        return sum(map(int, times)) / os.sysconf("SC_CLK_TCK")

    def peak(self) -> float:
        """Returns the peak resident memory in MiB."""
        return (
            int(Path(f"/proc/{self.pid}/status").read_text().split("VmHWM:")[1].split()[0]) / 1024
        )
