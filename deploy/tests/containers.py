"""Containers of the image, with the settings of the Compose file."""

import json
import os

from common import ROOT, Containers, attempt, run, until

SETTINGS = {"RAFT_CLUSTER_SECRET": "the secret of three containers", "RAFT_CLIENT_PASSWORD": "hush"}


class Compose(Containers):
    def up(self, name):
        service = self.services[name]
        volumes = [f"--volume={volume['source']}:{volume['target']}" for volume in service.get("volumes", [])]
        flags = [
            "--detach",
            "--memory",
            service["mem_limit"],
            *volumes,
            service["image"],
            *(service.get("command") or []),
        ]
        self.name({name: self.container(service["hostname"], service["environment"], *flags)})

    def await_health(self):
        for name, service in self.services.items():
            check = (*self.podman, "exec", name, *service["healthcheck"]["test"][1:])
            until(f"{name} is healthy", lambda check=check: attempt(*check).returncode == 0)
        until("three voters", lambda: "survives 1 more" in run(*self.podman, "exec", "a", "raft", "status"))

    def test_three_form_a_cluster_and_lose_nothing(self):
        compose = ("docker-compose", "-f", ROOT / "deploy/compose.yaml", "config", "--format", "json")
        self.assertIn("RAFT_CL", attempt(*compose).stderr)
        self.services = json.loads(run(*compose, env=os.environ | SETTINGS))["services"]
        self.up("c")
        self.up("a")
        until("c waits for a name that does not resolve", lambda: "waits: node b does not answer (b:" in self.log("c"))
        self.up("b")
        self.up("proxy")
        self.await_health()
        self.assertIn("Uid:\t65532", run(*self.podman, "exec", "a", "cat", "/proc/1/status"))
        info = (*self.podman, "exec", "a", "raft", "cli", "info", "memory")
        until("the limit of the cgroup counts", lambda: f"raft_memory_of_smallest_voter:{1 << 30}" in run(*info))
        check = self.write(lambda: [self.names[name] for name in "abc"], "hush")

        self.end_container("b")
        run(*self.podman, "volume", "rm", "data-b")
        self.up("b")
        until("b is filled again", lambda: "this node has everything, and votes" in self.log("b"))

        run(*self.podman, "rm", "--all", "--force", "--time", "0")
        for name in "b", "c", "a", "proxy":
            self.up(name)
        self.await_health()
        check()

        foreign = attempt(*self.podman, "exec", "--env=RAFT_DATA=/usr/data", "a", "raft", "serve")
        self.assertEqual((foreign.returncode, "Read-only file system" in foreign.stderr), (73, True), foreign.stderr)

    def test_any_user_runs_a_node_that_follows_a_redis(self) -> None:
        address, network = self.plug_in()
        options = ("--requirepass", "old", "--save", "", "--repl-diskless-sync-delay", "0")
        self.start("nsenter", f"--net={network}", "redis-server", *options, cwd=self.folder)
        until("Redis", lambda: run("redis-cli", "-h", address, "-a", "old", "set", "moved", "yes"))
        flags = ("--detach", "--user=54321:0", "--read-only-tmpfs=false", "--tmpfs=/tmp", self.image)
        self.container("one", {"RAFT_STANDALONE": "true", "REDIS_PASSWORD": "old"}, *flags)
        inside = (*self.podman, "exec", "one")
        until("a node", lambda: run(*inside, "raft", "cli", "dbsize"))
        self.assertIn("refused", attempt(*inside, "raft", "follow", "--plan", f"rediss://{address}:1").stderr)
        self.start(*inside, "raft", "follow", "--allow-less-protection", f"redis://{address}")
        until("it follows", lambda: run(*inside, "raft", "cli", "get", "moved") == "yes\n")

    def test_a_time_with_a_region_is_understood(self) -> None:
        self.container("one", {"RAFT_STANDALONE": "true"}, "--detach", self.image)
        words = ("raft", "restore", "/tmp", "--until", "2026-01-31 15:05 Europe/Berlin", "--save", "/tmp/saved.raft")
        done = attempt(*self.podman, "exec", "one", *words)
        self.assertIn("2026-01-31T14:05:00", done.stdout + done.stderr)

    def test_one_variable_runs_a_standalone_node_that_refuses_other_hosts(self):
        compose = ("docker-compose", "-f", ROOT / "deploy/compose.yaml", "config", "--images")
        image = run(*compose, env=os.environ | SETTINGS).split()[0]
        flags = ("--detach", "--volume=alone:/data", image)
        address = self.container("one", {"RAFT_STANDALONE": "true"}, *flags)
        write = (*self.podman, "exec", "one", "raft", "cli", "set", "kept", "yes")
        until("the node takes a write", lambda: attempt(*write).returncode == 0)
        refusal = attempt(*self.podman, "exec", "one", "raft", "status", "--at", f"{address}:6379")
        self.assertIn("RAFT_CLIENT_PROTECTED=false", refusal.stderr)
        self.end_container("one")

        address = self.container("two", {"RAFT_STANDALONE": "true", "RAFT_CLIENT_PROTECTED": "false"}, *flags)
        read = (*self.podman, "exec", "two", "raft", "cli", "--at", f"{address}:6379", "get", "kept")
        until("another container serves the same data", lambda: attempt(*read).stdout == "yes\n")
