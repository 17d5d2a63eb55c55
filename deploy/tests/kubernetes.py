"""The chart, by the commands of the manual, with a real API server and real controllers. A stand-in for the
kubelet runs the pods in Podman."""

import base64
import contextlib
import itertools
import json
import os
import re
import shlex
import shutil
import textwrap
import time
from pathlib import Path

from common import VERSION, Containers, block, call, get, run, until, until_now
from control_plane import CHART, ControlPlane, Json

RELEASED = Path(os.environ["RELEASED_PACKAGES"])
ASSIGNED_UID = 54321
ENDED = ("Succeeded", "Failed")
INSTALL, PIN, UPGRADE = (block("kubernetes.md", it) for it in ("install raft", "clusterId=$id", "raft upgrade"))
GROW, SHRINK, ENLARGE = (block("kubernetes.md", it) for it in ("replicas=5", "member remove", "patch pvc"))
STOP_AND_START, ROTATE, SITES = (block("kubernetes.md", it) for it in ("--replicas=0", "secretKey", "standby"))
RESTORE, END_RESTORE, COPY = (block("kubernetes.md", it) for it in ("replaces=$id", "restore.from=,", "--save"))
RESTORE_FILE = re.sub("restore.from=.*Z,", "restore.from=/data/monday.raft,", RESTORE)


class Chart(ControlPlane, Containers):
    def start_cluster(self) -> None:
        self.start_control_plane()
        shutil.copy(CHART, self.folder)
        run(*self.podman, "tag", self.image, f"registry.example/raft:{VERSION}")
        self.running = {}
        self.ready: dict[str, str] = {}
        self.failed_jobs: list[str] = []
        self.addCleanup(lambda: self.assertEqual(self.failed_jobs, []))
        self.repeat(self.be_the_kubelet, 0.3)

    def secret(self, name: str, key: str, optional: bool = False) -> str:
        data = self.fetch("secret", name)["data"]
        return base64.b64decode(data.get(key, "") if optional else data[key]).decode()

    def variables(self, name: str, container: Json) -> dict[str, str]:
        variables = {}
        for source in container.get("envFrom", []):
            if "secretRef" in source:
                data = self.fetch("secret", source["secretRef"]["name"])["data"]
                variables |= {key: base64.b64decode(value).decode() for key, value in data.items()}
            else:
                variables |= self.fetch("configmap", source["configMapRef"]["name"])["data"]
        for variable in container.get("env", []):
            match variable:
                case {"name": "RAFT_AT", "value": value}:
                    self.assertEqual(value, f"raft:{self.fetch('service', 'raft')['spec']['ports'][0]['port']}")
                    value = self.fetch("configmap", "raft")["data"]["RAFT_CLUSTER_MEMBERS"]  # the Service's pods
                case {"value": value}:
                    pass
                case {"valueFrom": {"secretKeyRef": source}}:
                    value = self.secret(**source)
                case _:
                    self.assertEqual(variable["valueFrom"]["fieldRef"]["fieldPath"], "metadata.name")
                    value = name
            variables[variable["name"]] = value
        return variables

    def provide(self, volume: Json, group: int) -> Path:
        """Returns the folder of a volume. A claim is bound only now."""
        folder = self.folder / str(time.time_ns())
        if claim := volume.get("persistentVolumeClaim"):
            bind = ("--subresource=status", '--patch={"status":{"phase":"Bound"}}', "-o=jsonpath={.metadata.uid}")
            folder = self.folder / run("kubectl", "patch", "pvc", claim["claimName"], *bind)
        folder.mkdir(exist_ok=True)
        os.chown(folder, 0, group)
        folder.chmod(0o2770)
        return folder

    def run_pod(self, name: str, pod: Json) -> str:
        """Runs the containers of a pod, and returns its address."""
        ids = {"runAsUser": ASSIGNED_UID, "runAsGroup": 0, "fsGroup": ASSIGNED_UID} | pod["securityContext"]
        folders = {volume["name"]: self.provide(volume, ids["fsGroup"]) for volume in pod["volumes"]}
        for container in pod.get("initContainers", []) + pod["containers"]:
            flags = ["--detach" if container in pod["containers"] else "--rm", "--read-only-tmpfs=false"]
            flags += [f"--user={ids['runAsUser']}:{ids['runAsGroup']}", f"--group-add={ids['fsGroup']}"]
            flags += ["--passwd=false", f"--memory={container['resources']['limits']['memory'][:-1]}"]
            flags += [f"--volume={folders[it['name']]}:{it['mountPath']}" for it in container["volumeMounts"]]
            flags += [f"--entrypoint={json.dumps(container['command'])}"]
            image = container["image"]
            if container["name"] == "rclone":
                image = self.image
                flags.append(f"--volume={shutil.which('rclone')}:/usr/local/bin/rclone:ro")
            address = self.container(name, self.variables(name, container), *flags, image)
        return address

    def is_ready(self, container, address):
        ports = {port["name"]: port["containerPort"] for port in container.get("ports", [])}
        host = f"[{address}]" if self.has_only_ipv6 else address
        try:
            for probe in (value for key, value in container.items() if key.endswith("Probe")):
                get(f"http://{host}:{ports[probe['httpGet']['port']]}{probe['httpGet']['path']}", 2)
        except OSError:
            return False
        return True

    def phase_of_job(self, uid: str) -> str:
        """Returns the phase of a pod that is not restarted. One that has failed leaves only its output."""
        name, _ = self.running[uid]
        match run(*self.podman, "inspect", "--format={{.State.Running}} {{.State.ExitCode}}", name).split():
            case ["true", _]:
                return "Running"
            case [_, "0"]:
                return "Succeeded"
        self.failed_jobs.append(run(*self.podman, "logs", name) + self.log(name))
        run(*self.podman, "rm", self.running.pop(uid)[0])
        return "Failed"

    def be_the_kubelet(self):
        pods = {it["metadata"]["uid"]: it for it in self.fetch("pods")["items"] if it["status"]["phase"] not in ENDED}
        for uid in self.running.keys() - pods.keys():
            name, _ = self.running.pop(uid)
            self.ready.pop(name, None)
            self.end_container(name)
        for uid, pod in pods.items():
            name, spec = pod["metadata"]["name"], pod["spec"]
            if uid not in self.running:
                self.running[uid] = name, self.run_pod(name, spec)
                if "subdomain" in spec:
                    site = pod["metadata"]["labels"]["app.kubernetes.io/instance"]
                    domains = f"{spec['subdomain']}.default.svc.cluster.local", f"{site}.example"
                    self.name({f"{name}.{domain}": self.running[uid][1] for domain in domains})
            phase = self.phase_of_job(uid) if spec["restartPolicy"] == "Never" else "Running"
            ready = str(phase == "Running" and self.is_ready(spec["containers"][0], self.running[uid][1]))
            if ready == "True" and pod["metadata"]["labels"].get("app.kubernetes.io/component") == "node":
                self.ready[name] = self.running[uid][1]
            else:
                self.ready.pop(name, None)
            if phase in ENDED or ready != next((it["status"] for it in pod["status"].get("conditions", [])), None):
                now = time.strftime("%FT%TZ", time.gmtime())
                status = {
                    "phase": phase,
                    "conditions": [{"type": "Ready", "status": ready, "lastTransitionTime": now}],
                }
                patch = json.dumps({"metadata": {"uid": uid}, "status": status})
                run("sh", "-c", 'kubectl patch pod "$0" --subresource=status --type=merge -p "$1" || true', name, patch)

    def shell(self, script):
        """Runs commands of the page. Without a kubelet, `kubectl exec` goes to Podman."""
        kubectl = f"""kubectl() {{
            [ "$1" = exec ] || {{ command kubectl "$@"; return; }}
            local words=(); for word in "$@"; do [ "$word" = -- ] || words+=("$word"); done
            {shlex.join(self.podman)} "${{words[@]}}"
        }}\n"""
        for name, _ in list(self.running.values()):
            if name.startswith("raft-archive"):
                script = script.replace("exec deploy/raft-archive", f"exec {name}")
        try:
            return run("bash", "-eo", "pipefail", "-c", kubectl + script, cwd=self.folder)
        except AssertionError as failure:
            raise AssertionError("\n".join([str(failure), *self.describe_ended()])) from None

    def describe_ended(self) -> list[str]:
        """Returns the exit status and the log of each container that has ended. None is restarted here."""
        form = "--format={{.Names}} exited with status {{.ExitCode}}"
        ended = run(*self.podman, "ps", "--all", "--filter=status=exited", form).splitlines()
        return [f"{line}:\n{self.log(line.split()[0])}" for line in ended]

    def await_voters(self, count):
        def parts():
            return [line.split()[3] for line in self.shell("kubectl exec raft-0 -- raft member list").splitlines()[1:]]

        until(f"{count} voters", lambda: parts() == ["votes"] * count and len(self.nodes()) == count)

    def nodes(self) -> set[str]:
        """Returns the addresses of the nodes. A pod that is replaced gets a new one."""
        return {address for name, address in list(self.running.values()) if re.fullmatch(r"raft-\d", name)}

    def endpoints(self) -> list[str]:
        """Returns the addresses to which the Services would send clients."""
        return sorted(self.ready.copy().values())

    def cluster_id(self) -> str:
        return json.loads(self.shell("kubectl exec raft-0 -- raft status -o json"))["cluster"]

    def await_tolerance(self, failures: int, pod: str = "raft-0") -> None:
        until(
            "all are healthy", lambda: f"survives {failures} more" in self.shell(f"kubectl exec {pod} -- raft status")
        )

    def start_bucket(self) -> dict[str, str]:
        """Starts an S3 server, and stores its variables in the Secret `s3`."""
        variables = self.start_s3()
        run("kubectl", "create", "secret", "generic", "s3", *(f"--from-literal={k}={v}" for k, v in variables.items()))
        return variables

    def back_up(self, job: str) -> None:
        run("kubectl", "create", "job", job, "--from=cronjob/raft-backup")
        until("the job is done", lambda: self.fetch("job", job)["status"].get("succeeded"))

    def test_the_life_of_a_release_since_the_previous_version(self) -> None:
        self.start_cluster()
        run("helm", "lint", "--strict", CHART)
        others = "spread=preferred,filesSecret=f,existingSecret=e,storage.class=c,settings.RAFT_PRIORITY=3"
        others += ",backup.schedule=@daily,archive.enabled=true,archive.options={--keep,2d},user=1000660000"
        rendered = run("helm", "template", "other", CHART, "--set", others)
        run("kubectl", "apply", "--dry-run=server", "--warnings-as-errors", "-f", "-", input=rendered)

        (old_chart,) = RELEASED.glob("raft-*.tgz")
        old = old_chart.stem.removeprefix("raft-")
        run(*self.podman, "load", "--input", RELEASED / f"raft-{old}-image.tar")
        run(*self.podman, "tag", f"localhost/raft:{old}", f"registry.example/raft:{old}")
        self.shell(INSTALL.splitlines()[0].replace(f"{CHART.name} --wait", str(old_chart)))
        self.await_voters(3)
        self.assertIn(old, self.shell("kubectl exec raft-0 -- raft --version"))
        password = self.secret("raft", "password")
        check = self.write(lambda: sorted(self.nodes()), password)
        run("kubectl", "rollout", "status", "statefulset/raft")
        self.shell(UPGRADE)
        self.assertEqual(self.shell("kubectl exec raft-0 -- raft status").count(VERSION), 3)
        upgraded = self.nodes()
        self.shell(PIN)
        self.shell(ENLARGE)
        self.shell(GROW)
        self.await_voters(5)
        self.assertLess(upgraded, self.nodes())
        self.assertEqual(self.secret("raft", "password"), password)
        for claim in self.fetch("pvc", "data-raft-0", "data-raft-4")["items"]:
            self.assertEqual(claim["spec"]["resources"]["requests"]["storage"], "40Gi")
        self.await_tolerance(2)
        self.shell(SHRINK)
        self.await_voters(3)
        self.shell(STOP_AND_START)
        check()

        self.shell("kubectl exec raft-0 -- raft backup - > monday.raft")
        numbers = call(min(self.nodes()), password, "SCARD", "numbers")
        self.assertEqual(call(min(self.nodes()), password, "DEL", "numbers"), ":1")
        ask_for_id, restore = RESTORE_FILE.replace("--set-string", "--set maintenance=false --set-string").split(
            "\n", 1
        )
        maintenance = f"helm upgrade raft {CHART} --reuse-values --set maintenance=true"
        restart = "kubectl delete pod raft-{0,1,2} && kubectl rollout status statefulset/raft"
        self.shell("\n".join([ask_for_id, maintenance, restart, COPY.splitlines()[1], restore]))
        self.await_voters(3)
        self.assertEqual([call(address, password, "SCARD", "numbers") for address in self.nodes()], [numbers] * 3)

    def test_scaling_rotation_and_restore_under_load(self) -> None:
        self.start_cluster()
        bucket = self.start_bucket()["BACKUP_TO"]
        values = f"--wait --set backup.to={bucket},backup.envSecret=s3,archive.enabled=true"
        self.shell(f"{INSTALL.replace('--wait', values)}\n{PIN}")
        password = self.secret("raft", "password")
        check = self.write(self.endpoints, password)
        self.shell(GROW)
        self.await_voters(5)
        self.await_tolerance(2)
        self.check_that_members_keep_their_pods()
        self.shell(SHRINK)
        self.await_voters(3)
        self.check_rotation()
        self.await_tolerance(1)
        pause = max(later - earlier for earlier, later in itertools.pairwise([*self.write_times, time.monotonic()]))
        print(f"the longest pause between writes was {pause:.1f} s; ", end="", flush=True)
        self.assertLess(pause, 10)
        check()

        def load() -> None:
            with contextlib.suppress(OSError, IndexError):
                call(self.endpoints()[0], password, "INCR", "load")

        self.repeat(load, 0.02)
        old, restore = self.cluster_id(), until_now(RESTORE)
        self.shell("kubectl exec raft-0 -- raft cli flushall")
        entries = "kubectl exec deploy/raft-archive -- sh -c 'raft inspect --times $BACKUP_TO'"
        until("the mistake is archived", lambda: "flushall" in self.shell(entries).lower())
        with self.assertRaisesRegex(AssertionError, f"restore.replaces={old}"):
            self.shell(restore.replace(",restore.replaces=$id", ""))
        self.shell(restore)
        self.await_tolerance(1)
        new = self.cluster_id()
        self.assertNotEqual(new, old)
        check()

        # The values stay, and neither a restart nor the end of the restore may apply them again.
        check_later = self.write(self.endpoints, password, first=10**9)
        self.shell(f"{STOP_AND_START}\n{END_RESTORE}\nkubectl rollout status statefulset/raft")
        self.assertEqual(self.cluster_id(), new)
        check_later()

    def check_that_members_keep_their_pods(self) -> None:
        upgrade = f"helm upgrade raft {CHART} --reuse-values --set replicas="
        with self.assertRaisesRegex(AssertionError, "raft member remove raft-3 raft-4 --yes"):
            self.shell(f"{upgrade}3")
        run(*self.podman, "stop", "raft-4")
        with self.assertRaisesRegex(AssertionError, "raft-members-removed"):
            self.shell(f"kubectl wait --for=condition=Ready=false pod raft-4\n{upgrade}4")
        self.assertIn("Run 'raft member remove raft-4'", self.failed_jobs.pop())
        self.assertEqual(self.fetch("statefulset", "raft")["spec"]["replicas"], 5)
        run(*self.podman, "start", "raft-4")
        self.await_tolerance(2)

    def check_rotation(self) -> None:
        def accepts(secret: str) -> list[bool]:
            ask = f"env -u RAFT_CLIENT_PASSWORD RAFT_CLUSTER_SECRET={secret} raft status >/dev/null && echo yes || true"
            return [self.shell(f"kubectl exec raft-{n} -- {ask}") == "yes\n" for n in range(3)]

        old = self.secret("raft", "secret")
        self.assertEqual(accepts(old), [True] * 3)
        self.shell(ROTATE)
        self.assertEqual(self.fetch("secret", "raft")["data"].keys(), {"new", "password"})
        self.assertEqual((accepts(old), accepts(self.secret("raft", "new"))), ([False] * 3, [True] * 3))

    def test_a_witness_takes_part_in_a_restore(self) -> None:
        self.start_cluster()
        self.shell(f"{INSTALL.replace('--wait', '--wait --set replicas=2,witness.enabled=true')}\n{PIN}")
        cli = "kubectl exec raft-0 -- raft cli"
        self.shell(f"{cli} set kept yes; kubectl exec raft-0 -- raft backup - > monday.raft; {cli} set kept no")
        self.shell(f"{COPY.splitlines()[1].replace(' 2;', ';')}\n{RESTORE_FILE}")
        self.await_tolerance(1)
        self.assertEqual(self.shell(f"{cli} get kept"), "yes\n")

    def test_a_standby_site_takes_over(self) -> None:
        self.start_cluster()
        keys = ("--from-literal=secret=the secret of both sites", "--from-literal=password=hush")
        run("kubectl", "create", "secret", "generic", "keys", *keys)
        self.shell(SITES)
        until("both sites are ready", lambda: len(self.endpoints()) == 6)

        def standbys() -> list[str]:
            return re.findall(r"(?m)^(\S+) .* stands by", self.shell("kubectl exec west-0 -- raft member list"))

        self.assertEqual(standbys(), ["west-0", "west-1", "west-2"])
        check = self.write(self.endpoints, "hush")
        self.shell("kubectl exec west-0 -- raft takeover --to west-0 --yes")
        self.assertEqual(standbys(), ["east-0", "east-1", "east-2"])
        self.await_tolerance(1, "west-0")
        check()

    def test_backups_with_only_ipv6_a_quota_and_an_assigned_uid(self) -> None:
        self.has_only_ipv6 = True
        self.start_cluster()
        hard = "--hard=requests.cpu=4,requests.memory=13Gi,limits.cpu=16,limits.memory=32Gi"
        run("kubectl", "create", "quota", "all", hard)
        until("the quota counts", lambda: self.fetch("quota", "all")["status"].get("used"))
        values = "--wait --set user=assigned,resources.limits.cpu=2,archive.enabled=true"
        self.assertIn("survives 1 more failure", self.shell(INSTALL.replace("--wait", values)))
        self.back_up("to-volume")
        self.assertEqual([it.stat().st_uid for it in self.folder.glob("*/raft-*Z.raft")], [ASSIGNED_UID])
        self.check_archive()

        variables = self.start_bucket()
        values = f"--set=backup.to={variables['BACKUP_TO']},backup.envSecret=s3"
        run("helm", "upgrade", "raft", CHART, "--reuse-values", "--wait", values)
        self.back_up("to-bucket")
        self.check_archive()
        stored = run("rclone", "lsf", variables["BACKUP_TO"], env=os.environ | variables)
        self.assertEqual(sorted(name.split("-")[0] for name in stored.split()), [".raft", "archive", "raft"])

    def check_archive(self) -> None:
        cli = "kubectl exec raft-0 -- raft cli"
        entries = "kubectl exec deploy/raft-archive -- sh -c 'raft inspect --times $BACKUP_TO'"
        until("an archive", lambda: "late" in self.shell(f"{cli} set late 1; {entries}"))
        save = until_now(COPY.splitlines()[0])
        self.shell(f"{cli} flushall")
        until("the mistake is archived", lambda: "flushall" in self.shell(entries).lower())
        self.assertIn("1 key", self.shell(f"{save}\nkubectl exec -i raft-1 -- raft import - --keys '*' <monday.raft"))

    def test_each_release_has_its_own_alerts(self) -> None:
        releases = {("live", "a"): "1x5 stale", ("live", "b"): "1x40", ("test", "a"): "1x40"}
        files, series = [], []
        for (space, name), values in releases.items():
            only = ("--set=prometheus.enabled=true", "--show-only=templates/prometheus.yaml")
            _, monitor, rules = run("helm", "template", name, CHART, "-n", space, *only).split("\nspec:")
            files.append(f"{space}-{name}.yaml")
            (self.folder / files[-1]).write_text(textwrap.dedent(rules))
            pairs = re.findall(r'targetLabel: (\w+), replacement: "?([\w-]+)', monitor.split("port: http")[1])
            labels = ",".join(f'{label}="{value}"' for label, value in pairs)
            series.append({"series": f"up{{{labels}}}", "values": values})
        series.append({"series": f"raft_disk_full{{{labels}}}", "values": "1x40"})
        failed = 'kube_job_failed{namespace="live",job_name="b-backup-1",condition="true"}'
        series.append({"series": failed, "values": "1x40"})
        alerts = ("ClusterDown", "live", "a"), ("BackupJobFailed", "live", "b"), ("DiskFull", "test", "a")
        form = '{{alertname="Raft{}",namespace="{}",release="{}"}}'
        samples = [{"labels": form.format(*alert), "value": 1} for alert in alerts]
        query = {"expr": "count by (alertname, namespace, release) (ALERTS)", "eval_time": "30m"}
        test = {"interval": "1m", "input_series": series, "promql_expr_test": [query | {"exp_samples": samples}]}
        (self.folder / "test.json").write_text(json.dumps({"rule_files": files, "tests": [test]}))
        run("promtool", "test", "rules", "test.json", cwd=self.folder)
