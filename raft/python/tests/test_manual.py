"""The programs of `docs/python.md`."""

import contextlib
import http.client
import json
import re
import subprocess
import sys
import uuid
from pathlib import Path
from typing import Any

from harness import TIMEOUT, Process, Site, until

from raft_library._cluster import reserve_port

PAGE = (Path(__file__).parents[3] / "docs/python.md").read_text()
SERVICE, *SNIPPETS, CLASS, FAILOVER, DETERMINISM = re.findall(r"(?s)```python\n(.*?)```", PAGE)


def with_addresses(code: str, site: Site) -> str:
    return re.sub(r"127.0.0.1:700(\d)", lambda it: site.addresses[int(it[1]) - 1], code)


def request(port: int, path: str, body: object = None) -> tuple[int, Any]:
    """Send a request until it gets an answer that does not ask for another try."""

    def attempt() -> tuple[int, Any] | None:
        connection = http.client.HTTPConnection("127.0.0.1", port, timeout=TIMEOUT)
        with contextlib.closing(connection), contextlib.suppress(ConnectionRefusedError):
            method, text = ("PUT", json.dumps(body)) if body else ("GET", None)
            connection.request(method, path, text, {"Content-Type": "application/json"})
            response = connection.getresponse()
            return None if response.status == 503 else (response.status, json.load(response))
        return None

    return until(attempt)


def test_the_service_survives_kills_and_restarts(site: Site) -> None:
    (site.directory / "bank.py").write_text(with_addresses(SERVICE, site))

    def serve(number: int) -> Process:
        code = "import os, sys, uvicorn; os.environ['NODE'] = sys.argv[1]; "
        return site.run(code + f"uvicorn.run('bank:app', port={ports[number]})", str(number))

    def pay(number: int, source: str, target: str, amount: str, key: object = None) -> int:
        payment = {"source": source, "target": target, "amount": amount}
        return request(ports[number], f"/payments/{key or uuid.uuid4()}", payment)[0]

    with contextlib.ExitStack() as stack:
        ports = [stack.enter_context(reserve_port()) for _ in range(3)]
        processes, key = [serve(number) for number in range(3)], uuid.uuid4()
        assert [pay(number, "bank", "ada", "12.50", key) for number in range(3)] == [200] * 3
        assert (pay(1, "ada", "bob", "13"), pay(1, "ada", "bob", "-1")) == (409, 422)
        status = json.loads(site.tool("status", "-o", "json").stdout)
        leader = site.addresses.index(status["leader_address"] or site.addresses[0])
        processes[leader].kill()
        assert pay(leader - 1, "ada", "bob", "2.25") == 200
        until(lambda: (request(ports[leader - 2], "/report")[1] or {}).get("payments") == 2)
        for process in processes[leader - 1], processes[leader - 2]:
            process.popen.terminate()
        for process in processes[leader - 1], processes[leader - 2]:
            process.expect("Application shutdown complete")
            process.wait()
            assert "Traceback" not in process.output()
        for number in range(3):
            serve(number)
        balances = [request(ports[leader], f"/balances/{name}")[1] for name in ("ada", "bob")]
        assert balances == ["10.25", "2.25"]


def test_the_snippets_run(site: Site) -> None:
    process = site.spawn("\n".join(SNIPPETS))
    assert process.wait() == 0, process.output()
    assert "Change(kind='set', key='bob', value={})" in process.output()


def test_the_class_and_its_tests_run(site: Site) -> None:
    definition, use = with_addresses(CLASS, site).split("\n\n\n")
    (site.directory / "visits.py").write_text(f"import raft_library as raft\n{definition}")
    imports = "from visits import *\nfrom raft_library.testing import check_determinism\n"
    (site.directory / "test_visits.py").write_text(imports + use + FAILOVER + DETERMINISM)
    command = [sys.executable, "-m", "pytest", "-q", "test_visits.py"]
    run = subprocess.run(command, cwd=site.directory, capture_output=True, text=True, check=False)
    assert "2 passed" in run.stdout, run.stdout + run.stderr
