"""The chart, by the commands of the manual, with a real API server and real controllers. A stand-in for the
kubelet runs the pods in Podman."""

import base64
import json
import os
import shlex
import shutil
import time

from common import GATEWAY, PACKAGES, VERSION, Containers, blocks, call, get, run, until

CONTROLLERS = "statefulset-controller,garbage-collector-controller,serviceaccount-controller"
CONTROLLERS += ",persistentvolumeclaim-protection-controller"


class Chart(Containers):
    def start_control_plane(self):
        run("openssl", "genrsa", "-out", self.folder / "key.pem")
        (self.folder / "tokens").write_text("token,admin,1,system:masters\n")
        os.environ["KUBECONFIG"] = str(self.folder / "kubeconfig")
        run("kubectl", "config", "set-cluster", "c", "--server=https://127.0.0.1:6443", "--insecure-skip-tls-verify")
        run("kubectl", "config", "set-credentials", "admin", "--token=token")
        run("kubectl", "config", "set-context", "c", "--cluster=c", "--user=admin")
        run("kubectl", "config", "use-context", "c")
        self.start("etcd", "--data-dir=etcd", "--unsafe-no-fsync", cwd=self.folder)
        flags = ["--etcd-servers=http://127.0.0.1:2379", "--cert-dir=certificates", "--token-auth-file=tokens"]
        flags += ["--service-account-key-file=key.pem", "--service-account-signing-key-file=key.pem"]
        flags += ["--service-account-issuer=test", f"--advertise-address={GATEWAY}"]
        self.start("kube-apiserver", *flags, "--service-cluster-ip-range=192.0.2.0/24", cwd=self.folder)
        restricted = "pod-security.kubernetes.io/enforce=restricted"
        until("the API server", lambda: run("kubectl", "label", "namespace", "default", restricted))
        flags = [f"--kubeconfig={self.folder}/kubeconfig", "--leader-elect=false", "--secure-port=0"]
        self.start("kube-controller-manager", *flags, f"--controllers={CONTROLLERS}")
        until("the controllers", lambda: run("kubectl", "get", "serviceaccount", "default"))

    def fetch(self, *what):
        return json.loads(run("kubectl", "get", *what, "-o", "json"))

    def secret(self, name, key):
        return base64.b64decode(self.fetch("secret", name)["data"][key]).decode()

    def run_pod(self, name, pod, *flags):
        """Runs the container of a pod, and returns its address."""
        (container,), variables = pod["containers"], {}
        for source in container.get("envFrom", []):
            variables |= self.fetch("configmap", source["configMapRef"]["name"])["data"]
        for variable in container["env"]:
            match variable:
                case {"value": value}:
                    pass
                case {"valueFrom": {"secretKeyRef": source}}:
                    value = self.secret(**source)
                case _:
                    self.assertEqual(variable["valueFrom"]["fieldRef"]["fieldPath"], "metadata.name")
                    value = name
            variables[variable["name"]] = value
        flags = [*flags, f"--user={pod['securityContext']['runAsUser']}", "--read-only-tmpfs=false"]
        flags += [f"--memory={size[:-1]}" for size in container["resources"].get("limits", {}).values()]
        for mount in container["volumeMounts"]:
            (volume,) = (volume for volume in pod["volumes"] if volume["name"] == mount["name"])
            claim = volume.get("persistentVolumeClaim")
            folder = self.fetch("pvc", claim["claimName"])["metadata"]["uid"] if claim else f"{time.time_ns()}"
            (self.folder / folder).mkdir(exist_ok=True)
            os.chown(self.folder / folder, 0, pod["securityContext"]["fsGroup"])
            (self.folder / folder).chmod(0o2770)
            flags.append(f"--volume={self.folder / folder}:{mount['mountPath']}")
        entry = f"--entrypoint={json.dumps(container['command'])}"
        return self.container(name, variables, *flags, entry, container["image"])

    def is_ready(self, container, address):
        ports = {port["name"]: port["containerPort"] for port in container["ports"]}
        try:
            for probe in (value for key, value in container.items() if key.endswith("Probe")):
                get(f"http://{address}:{ports[probe['httpGet']['port']]}{probe['httpGet']['path']}", 2)
        except OSError:
            return False
        return True

    def be_the_kubelet(self):
        pods = {pod["metadata"]["uid"]: pod for pod in self.fetch("pods")["items"]}
        for uid in self.running.keys() - pods.keys():
            self.end_container(self.running.pop(uid)[0])
        for uid, pod in pods.items():
            name, spec = pod["metadata"]["name"], pod["spec"]
            if uid not in self.running:
                self.running[uid] = name, self.run_pod(name, spec, "--detach")
                self.name({f"{name}.{spec['subdomain']}.default.svc.cluster.local": self.running[uid][1]})
            ready = str(self.is_ready(spec["containers"][0], self.running[uid][1]))
            if ready != next((it["status"] for it in pod["status"].get("conditions", [])), None):
                now = time.strftime("%FT%TZ", time.gmtime())
                status = {
                    "phase": "Running",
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
        return run("bash", "-eo", "pipefail", "-c", kubectl + script, cwd=self.folder)

    def await_voters(self, count):
        def parts():
            return [line.split()[3] for line in self.shell("kubectl exec raft-0 -- raft member list").splitlines()[1:]]

        until(f"{count} voters", lambda: parts() == ["votes"] * count and len(self.running) == count)

    def addresses(self):
        return [address for _, address in list(self.running.values())]

    def test_the_life_of_a_release(self):
        self.start_control_plane()
        chart = shutil.copy(PACKAGES / f"raft-{VERSION}.tgz", self.folder)
        run("helm", "lint", "--strict", chart)
        others = "spread=preferred,filesSecret=f,existingSecret=e,storage.class=c,settings.RAFT_PRIORITY=3"
        others += ",backup.schedule=@daily,backup.to=s3:b,backup.envSecret=s"
        rendered = run("helm", "template", "other", chart, "--set", others)
        run("kubectl", "apply", "--dry-run=server", "--warnings-as-errors", "-f", "-", input=rendered)
        self.assertIn("alert: RaftNoLeader", run("helm", "template", "r", chart, "--set", "prometheus.enabled=true"))

        for tag in VERSION, "0.3.1":
            run(*self.podman, "tag", self.image, f"registry.example/raft:{tag}")
        self.running = {}
        self.repeat(self.be_the_kubelet, 0.3)
        install, pin, upgrade, grow, shrink, stop_and_start, backup, restore = blocks("kubernetes.md")
        self.assertIn("survives 1 more failure", self.shell(install))
        password, first = self.secret("raft", "password"), set(self.running)
        check = self.write(self.addresses, password)
        self.shell(pin)
        self.assertEqual((set(self.running), self.secret("raft", "password")), (first, password))
        self.shell(upgrade)
        upgraded = set(self.running)
        self.assertEqual(upgraded & first, set())
        self.shell(grow)
        self.await_voters(5)
        self.assertLess(upgraded, set(self.running))
        until("all are healthy", lambda: "survives 2 more" in self.shell("kubectl exec raft-0 -- raft status"))
        self.shell(shrink)
        self.await_voters(3)
        self.shell(stop_and_start)
        check()

        self.name({"raft": self.addresses()[0]})
        job = self.fetch("cronjob", "raft-backup")["spec"]["jobTemplate"]["spec"]["template"]["spec"]
        (target,) = (variable for variable in job["containers"][0]["env"] if variable["name"] == "RAFT_AT")
        self.assertEqual(target["value"], f"raft:{self.fetch('service', 'raft')['spec']['ports'][0]['port']}")
        target["value"] = "raft:7001"  # where the Service would lead
        self.run_pod("backup", job, "--rm")
        self.assertEqual(len(list(self.folder.glob("*/raft-*Z.raft"))), 1)

        self.shell(backup)
        numbers = call(self.addresses()[0], password, "SCARD", "numbers")
        self.assertEqual(call(self.addresses()[0], password, "DEL", "numbers"), ":1")
        self.shell(restore)
        self.await_voters(3)
        self.assertEqual([call(address, password, "SCARD", "numbers") for address in self.addresses()], [numbers] * 3)
