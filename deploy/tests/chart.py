"""What the chart renders and what it refuses. No container runs: the tests say which pods are ready."""

import json
import re
import shutil
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from common import ROOT, attempt, run, until
from control_plane import CHART, ControlPlane, Json

ALL_PODS = "--set=backup.schedule=@daily,archive.enabled=true"
WITNESS = "--set=replicas=2,witness.enabled=true"
VALUES_OF_0_3_0 = {
    "image": {"repository": "registry.example/raft", "tag": "own", "pullSecrets": [{"name": "pull"}]},
    "replicas": 5,
    "memory": "1Gi",
    "cpu": 0.5,
    "resources": {"limits": {"cpu": 2}},
    "storage": {"size": "5Gi", "class": "fast"},
    "spread": "preferred",
    "nodeSelector": {"pool": "data"},
    "tolerations": [{"operator": "Exists"}],
    "clusterDomain": "cluster.example",
    "user": 1000660000,
    "group": "5",
    "existingSecret": "own",
    "clusterId": "0123456789abcdef",
    "settings": {"RAFT_PRIORITY": 3},
    "filesSecret": "files",
    "maintenance": True,
    "backup": {
        "schedule": "@daily",
        "keep": 3,
        "to": "s3:bucket",
        "size": "9Gi",
        "envSecret": "s3",
        "rcloneImage": "registry.example/rclone",
        "resources": {"requests": {"cpu": 1}},
    },
    "archive": {"enabled": True, "options": ["--keep", "2d"]},
    "prometheus": {"enabled": True, "labels": {"team": "shop"}},
}


def render(chart: Path, *flags: str) -> dict[str, Json]:
    """Returns the objects of a release `shop` by kind and name, which must be unique."""
    manifests = run("helm", "template", "shop", chart, *flags)
    lines = run(
        "kubectl", "patch", "--local", "-f-", "--type=merge", "-p={}", '-o=jsonpath={@}{"\\n"}', input=manifests
    )
    objects = [json.loads(line) for line in lines.splitlines()]
    names = [f"{it['kind']}/{it['metadata']['name']}" for it in objects]
    assert len(set(names)) == len(names), names
    return dict(zip(names, objects, strict=True))


def pod_templates(objects: dict[str, Json]) -> dict[str, Json]:
    specs = {it["kind"]: it["spec"].get("jobTemplate", it)["spec"] for it in objects.values() if "spec" in it}
    return {kind: spec["template"] for kind, spec in specs.items() if "template" in spec}


def selected(objects: dict[str, Json], labels: Json) -> set[str]:
    """Returns the objects whose pods have these labels."""
    pods = {name: it["spec"]["template"] for name, it in objects.items() if "template" in it.get("spec", {})}
    return {name for name, pod in pods.items() if labels.items() <= pod["metadata"]["labels"].items()}


class Helm(ControlPlane):
    def chart_of_0_3_0(self) -> Path:
        git = ("git", "-C", ROOT, "-c", f"safe.directory={ROOT}")
        run(*git, "archive", f"--output={self.folder}/old.tar", "4d9b2fab", "deploy")
        run("tar", "-xf", "old.tar", cwd=self.folder)
        return self.folder / "deploy/chart"

    def parent_chart(self) -> Path:
        """Returns an application that includes the chart twice, as `cache` and as `queue`."""
        parent = self.folder / "shop"
        run("helm", "create", parent)
        shutil.copy(CHART, parent / "charts")
        uses = [
            {"name": "raft", "version": "*", "alias": it, "condition": f"{it}.enabled"} for it in ("cache", "queue")
        ]
        with (parent / "Chart.yaml").open("a") as file:
            file.write(f"dependencies: {json.dumps(uses)}\n")
        return parent

    def values_file(self, values: Json) -> str:
        (self.folder / "values.json").write_text(json.dumps(values))
        return f"--values={self.folder}/values.json"

    def refusal(self, *words: str | Path) -> str:
        done = attempt("helm", *words)
        self.assertNotEqual(done.returncode, 0, words)
        return done.stderr


class Values(Helm):
    def test_values_of_0_3_0_give_the_same_objects(self) -> None:
        old_chart = self.chart_of_0_3_0()
        shutil.copy(ROOT / "deploy/chart/alerts.yaml", old_chart)
        for flags in [ALL_PODS, "--set=existingSecret=own,image.tag=own"], [self.values_file(VALUES_OF_0_3_0)]:
            old, new = render(old_chart, *flags), render(CHART, *flags)
            del new["StatefulSet/shop"]["metadata"]["annotations"]
            for template in pod_templates(new).values():
                self.assertLessEqual(template["metadata"].pop("annotations").keys(), {"raft/checksum"})
            (node,) = new["StatefulSet/shop"]["spec"]["template"]["spec"]["containers"]
            self.assertEqual(node["env"].pop(2)["valueFrom"]["secretKeyRef"]["key"], "second_secret")
            for before in old["StatefulSet/shop"]["spec"]["template"]["spec"]["containers"]:
                before.get("startupProbe", {})["failureThreshold"] = 2**31 - 1  # unless in maintenance
            self.assertEqual(new, old)

    def test_values_without_an_effect_are_refused(self) -> None:
        unknown = ["replicaCount", "enabled", "backup.shedule", "backup.resources.limit", "cpu.limit", "image.global"]
        said = self.refusal("template", CHART, *(f"--set={name}=1" for name in unknown))
        self.assertEqual(re.findall(r"(?m)^  ([\w.]+)(?: \(|$)", said), sorted(unknown))
        self.assertRegex(said, r"backup.shedule \(known: .*schedule")
        for value, advice in {
            "serviceAccount.annotations.role=backups": "serviceAccount.create=true",
            r"podLabels.app\.kubernetes\.io/component=node": "from podLabels",
            f"fullnameOverride={'x' * 30}": "shorter fullnameOverride",
            "image.pullSecrets[0].secret=a": "pullSecrets",
            "restore.from=monday.raft": "from",
            "restore.withUsers=true": "restore.withUsers=false",
            "restore.until=7": "also clear restore.until",
            "restore.from=s3:b,restore.until=1 hour ago": "another moment",
            "restore.from=s3:b,clusterId=0123456789abcdef": "restore.replaces=0123456789abcdef",
            "standby=true": "needs remoteMembers",
            "remoteMembers=release-name-0.west.example": "its own release name",
            "secretKey=password": "secretKey",
        }.items():
            self.assertIn(advice, self.refusal("template", CHART, f"--set={value}"))

    def test_all_pods_get_the_usual_settings_as_text(self) -> None:
        given = {"on": True, "number": 20270131, "odd": 'a: "b", {{ c }}\n#d', "removed": None}
        texts = {"on": "true", "number": "20270131", "odd": given["odd"]}
        term = {"topologyKey": "rack"}
        required = "requiredDuringSchedulingIgnoredDuringExecution"
        values = {
            "fullnameOverride": "no",
            "image": {"tag": 20270131, "pullPolicy": "Always"},
            "priorityClassName": "true",
            "serviceAccount": {"create": True, "annotations": given, "automount": True},
            "affinity": {"podAntiAffinity": {required: [term]}},
            "topologySpreadConstraints": [term],
        } | dict.fromkeys(["podLabels", "podAnnotations", "nodeSelector"], given)
        objects = render(CHART, ALL_PODS, self.values_file(values))
        self.assertEqual(objects["ServiceAccount/no"]["metadata"]["annotations"], texts)
        self.assertEqual([name for name in objects if not re.search("/no($|-)", name)], [])
        templates = pod_templates(objects)
        self.assertEqual(templates.keys(), {"StatefulSet", "Deployment", "CronJob", "Job"})
        for template in templates.values():
            pod = template["spec"]
            for found in template["metadata"]["labels"], template["metadata"]["annotations"], pod["nodeSelector"]:
                self.assertLessEqual(texts.items(), found.items())
                self.assertNotIn("removed", found)
            self.assertEqual((pod["serviceAccountName"], pod["priorityClassName"]), ("no", "true"))
            self.assertIs(pod["automountServiceAccountToken"], True)
            self.assertIn(term, pod["affinity"]["podAntiAffinity"][required])
            (container,) = pod["containers"]
            self.assertEqual((container["image"], container["imagePullPolicy"]), ("localhost/raft:20270131", "Always"))
        nodes, selector = templates["StatefulSet"]["spec"], objects["StatefulSet/no"]["spec"]["selector"]
        hosts = {"topologyKey": "kubernetes.io/hostname", "labelSelector": selector}
        self.assertEqual(nodes["affinity"]["podAntiAffinity"][required], [term, hosts])
        self.assertEqual(nodes["topologySpreadConstraints"], [term | {"labelSelector": selector}])

    def test_pull_secrets_in_every_usual_form(self) -> None:
        both = [{"name": "a"}, {"name": "1"}]
        forms = [(["a", 1], both), (["a", both[1]], both), ("a, 1", both), (both[0], both[:1]), ("", []), (None, [])]
        for given, expected in forms:
            objects = render(CHART, ALL_PODS, self.values_file({"image": {"pullSecrets": given}}))
            self.assertEqual([it["spec"]["imagePullSecrets"] for it in pod_templates(objects).values()], [expected] * 4)

    def test_two_subcharts_keep_apart(self) -> None:
        parent, names = self.parent_chart(), ("cache", "queue")
        values = {it: {"enabled": True, "fullnameOverride": it, "prometheus": {"enabled": True}} for it in names}
        values["queue"] |= {"replicas": 2, "witness": {"enabled": True}}
        objects = render(parent, self.values_file(values | {"global": {"team": "shop"}}))
        members = selected(objects, objects["Service/queue-nodes"]["spec"]["selector"])
        self.assertEqual(members, {"StatefulSet/queue", "StatefulSet/queue-witness"})
        for name in names:
            self.assertEqual(selected(objects, objects[f"Service/{name}"]["spec"]["selector"]), {f"StatefulSet/{name}"})
            for kind in "PodMonitor", "PrometheusRule":
                self.assertNotIn("shop", json.dumps(objects[f"{kind}/{name}"]))
        self.assertIn("  queue.replicaCount\n", self.refusal("template", parent, "--set=queue.replicaCount=5"))
        self.assertIn("--set queue.replicas=2", self.refusal("template", parent, "--set=queue.witness.enabled=true"))

    def test_a_witness_has_its_own_settings_and_no_clients(self) -> None:
        shared = "--set=replicas=2,nodeSelector.pool=data,tolerations[0].key=a,storage.class=fast"
        shared += ",resources.limits.cpu=2,resources.limits.memory=9Gi,prometheus.enabled=true"
        own = {"enabled": True, "log": "512MiB", "abandonAfter": "10m", "nodeSelector": {"site": "third"}}
        objects = render(CHART, shared, self.values_file({"witness": own | {"storage": {"size": "768Mi"}}}))
        self.assertEqual(objects["StatefulSet/shop"], render(CHART, shared)["StatefulSet/shop"])
        nodes, witness = objects["StatefulSet/shop"]["spec"], objects["StatefulSet/shop-witness"]["spec"]
        pod, claim = witness["template"]["spec"], witness["volumeClaimTemplates"][0]["spec"]
        self.assertEqual((pod["nodeSelector"], pod["tolerations"]), ({"site": "third"}, [{"key": "a"}]))
        self.assertEqual((claim["storageClassName"], claim["resources"]["requests"]["storage"]), ("fast", "768Mi"))
        (hosts,) = pod["affinity"]["podAntiAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"]
        (zones,) = pod["affinity"]["podAntiAffinity"]["preferredDuringSchedulingIgnoredDuringExecution"]
        self.assertEqual([it["labelSelector"] for it in (hosts, zones["podAffinityTerm"])], [nodes["selector"]] * 2)

        (container,) = pod["containers"]
        small = {"requests": {"cpu": "100m", "memory": "256Mi"}, "limits": {"cpu": 2, "memory": "256Mi"}}
        self.assertEqual(container["resources"], small)
        variables = {it["name"]: it.get("value") for it in container["env"]}
        settings = [variables[f"RAFT_WITNESS{it}"] for it in ("", "_LOG", "_ABANDON_AFTER")]
        self.assertEqual(settings, ["true", "512MiB", "10m"])
        member = f"{variables['RAFT_NAME']}=shop-witness-0.{witness['serviceName']}.default.svc.cluster.local"
        self.assertEqual(objects["ConfigMap/shop"]["data"]["RAFT_CLUSTER_MEMBERS"].split(",")[2:], [member])

        self.assertEqual(selected(objects, objects["Service/shop"]["spec"]["selector"]), {"StatefulSet/shop"})
        selectors = [objects[f"Service/shop-{it}"]["spec"]["selector"] for it in ("nodes", "sentinel")]
        for labels in *selectors, objects["PodMonitor/shop"]["spec"]["selector"]["matchLabels"]:
            self.assertEqual(selected(objects, labels), {"StatefulSet/shop", "StatefulSet/shop-witness"})

    def test_a_witness_that_does_not_fit_is_refused(self) -> None:
        for value, advice in {
            "replicas=1": "set replicas to 2 or 4",
            "replicas=5": "--set replicas=4",
            "witness.log=2GiB": "raise witness.storage.size to 2304Mi",
            "witness.abandonAfter=soon": "abandonAfter",
            "witness.size=1Gi": "witness.size (known: ",
            "settings.RAFT_WITNESS=true": "Use witness.enabled",
        }.items():
            self.assertIn(advice, self.refusal("template", CHART, WITNESS, f"--set={value}"))
        render(CHART, WITNESS, "--set=replicas=3,forceRevision=1")


class Upgrades(Helm):
    def setUp(self) -> None:
        super().setUp()
        self.start_control_plane()

    def report(self, **readiness: bool) -> None:
        """Sets the readiness of pods, such as `raft_0`, once they exist."""
        for name, is_ready in readiness.items():
            status = {"status": {"phase": "Running", "conditions": [{"type": "Ready", "status": str(is_ready)}]}}
            patch = (
                "kubectl",
                "patch",
                "pod",
                name.replace("_", "-"),
                "--subresource=status",
                "-p",
                json.dumps(status),
            )
            until(f"the pod {name}", lambda patch=patch: run(*patch))

    def upgrade_after_hook(self, *flags: str, phase: str = "Succeeded") -> int:
        """Runs an upgrade that deletes pods, and lets its hook end in this phase. Returns Helm's exit code."""
        with ThreadPoolExecutor() as pool:
            helm = pool.submit(attempt, "helm", "upgrade", "raft", CHART, "--reuse-values", *flags)
            pods = ("pods", "--selector=job-name=raft-members-removed", "--field-selector=status.phase=Pending")
            (pod,) = until("the hook", lambda: self.fetch(*pods)["items"])
            patch = json.dumps({"status": {"phase": phase}})
            run("kubectl", "patch", "pod", pod["metadata"]["name"], "--subresource=status", "-p", patch)
            return helm.result().returncode

    def test_the_replica_count_follows_the_members(self) -> None:
        run("helm", "install", "raft", CHART)
        self.report(raft_0=True, raft_1=True, raft_2=True)
        upgrade = ("upgrade", "raft", CHART, "--reuse-values")
        for value in "replicas=1", "replicas=1,maintenance=true":
            self.assertIn("raft member remove raft-1 raft-2 --yes", self.refusal(*upgrade, f"--set={value}"))
        run("helm", *upgrade, "--set=replicas=0")
        self.assertIn("data-raft-1 shows", self.refusal(*upgrade, "--set=replicas=1"))
        run("helm", *upgrade, "--set=replicas=3")

        self.report(raft_0=True, raft_1=True, raft_2=False)
        self.assertEqual(self.upgrade_after_hook("--set=replicas=2", phase="Failed"), 1)
        self.assertEqual(self.fetch("statefulset", "raft")["spec"]["replicas"], 3)
        self.assertEqual(self.upgrade_after_hook("--set=replicas=2"), 0)
        run("sh", "-c", re.search("kubectl .* delete pvc data-raft-2", self.refusal(*upgrade, "--set=replicas=5"))[0])
        run("helm", *upgrade, "--set=replicas=5")

    def test_no_round_of_a_rotation_can_be_skipped(self) -> None:
        def restart(*pods: str) -> None:
            run("kubectl", "delete", "pod", *pods)
            self.report(**dict.fromkeys(pods, True))

        run("helm", "install", "raft", CHART, WITNESS)
        self.report(raft_0=True, raft_1=True, raft_witness_0=True)
        upgrade = ("upgrade", "raft", CHART, "--reuse-values")
        switch = "--set=secretKey=new,secondSecretKey=secret"
        for value in switch, "--set=secretKey=second_secret,secondSecretKey=secret":
            self.assertIn('raft-0 uses the secret in the key "secret"', self.refusal(*upgrade, value))
        run("helm", *upgrade, "--set=secondSecretKey=new")
        secrets = self.fetch("secret", "raft")["data"]
        restart("raft-0", "raft-1")
        self.assertIn("raft-witness-0 uses", self.refusal(*upgrade, switch))
        restart("raft-witness-0")
        self.assertIn("raft-0 uses", self.refusal(*upgrade, "--set=secretKey=new,secondSecretKey="))
        run("helm", *upgrade, switch)
        self.assertEqual(self.fetch("secret", "raft")["data"], secrets)
        self.assertIn("raft-0 uses", self.refusal(*upgrade, "--set=secondSecretKey="))
        self.assertIn('no key "typo"', self.refusal(*upgrade, "--set=existingSecret=raft,secondSecretKey=typo"))

    def test_a_restore_over_existing_volumes_must_name_their_cluster(self) -> None:
        install = ("install", "raft", CHART, "--set=restore.from=s3:bucket")
        run("helm", *install)
        self.report(raft_0=False, raft_1=True, raft_2=True)
        upgrade = ("upgrade", "raft", CHART, "--reuse-values")
        run("helm", *upgrade)
        self.assertIn("restore.replaces=ID", self.refusal(*upgrade, "--set=restore.until=7"))
        self.assertIn("delete pod -l", run("helm", *upgrade, "--set=restore.replaces=0123456789abcdef"))
        run("helm", "uninstall", "raft", "--wait", "--cascade=foreground")
        self.assertIn("restore.replaces=ID", self.refusal(*install))

    def test_no_pod_is_stopped_while_another_is_down(self) -> None:
        run("helm", "install", "raft", CHART, "--set=replicas=5")
        self.report(raft_0=False, raft_1=True, raft_2=True, raft_3=True, raft_4=True)
        upgrade = ("upgrade", "raft", CHART, "--reuse-values")
        for value in "image.tag=next", "podAnnotations.a=b":
            self.assertIn("Not ready: raft-0.", self.refusal(*upgrade, f"--set={value}"))
        self.assertEqual(self.fetch("statefulset", "raft")["metadata"]["generation"], 1)

        self.report(raft_3=False, raft_4=False)  # as removed members are
        self.assertEqual(self.upgrade_after_hook(ALL_PODS, "--set=replicas=3,clusterId=0123456789abcdef"), 0)
        run("kubectl", "delete", "statefulset", "raft", "--cascade=orphan")
        self.assertIn("Not ready: raft-0.", self.refusal(*upgrade, "--set=image.tag=next"))
        run("helm", *upgrade, "--set=storage.size=40Gi")

        self.report(raft_0=True)
        run("helm", *upgrade, "--set=podLabels.a=b")  # the Job's pod is immutable
        until("a rollout", lambda: "a" in self.fetch("pod", "raft-2")["metadata"]["labels"])
        run("helm", *upgrade)
        said = self.refusal(*upgrade, "--set=image.tag=repair")
        self.assertIn("Not ready: raft-2.", said)
        run("helm", *upgrade, "--set=image.tag=repair", "--set", re.search(r"--set (\S+)", said)[1])
        self.assertIn("Not ready: raft-2.", self.refusal(*upgrade, "--set=image.tag=later"))
        run("helm", *upgrade, "--set=maintenance=true")

    def test_the_witness_never_stops_together_with_a_data_node(self) -> None:
        def await_budget(healthy: int, allowed: int) -> None:
            expected = {"currentHealthy": healthy, "disruptionsAllowed": allowed}.items()
            until("the disruption budget", lambda: expected <= self.fetch("pdb", "raft")["status"].items())

        self.assertIn("delete pod raft-witness-0", run("helm", "install", "raft", CHART, WITNESS, ALL_PODS))
        upgrade = ("upgrade", "raft", CHART, "--reuse-values")
        self.report(raft_0=True, raft_1=True, raft_witness_0=False)
        await_budget(healthy=2, allowed=0)
        self.assertIn("Not ready: raft-witness-0.", self.refusal(*upgrade, "--set=image.tag=next"))
        self.assertIn("Not ready: raft-witness-0.", self.refusal(*upgrade, "--set=memory=1Gi,witness.enabled=false"))
        run("helm", *upgrade, "--set=witness.memory=1Gi")
        self.report(raft_witness_0=True)
        await_budget(healthy=3, allowed=1)

        run("kubectl", "delete", "statefulset", "raft", "--cascade=orphan")
        run("helm", *upgrade, "--set=storage.size=40Gi")
        run("helm", *upgrade, "--set=podLabels.a=b")
        until("a rollout", lambda: "a" in self.fetch("pod", "raft-1")["metadata"]["labels"])
        until("a new template", lambda: self.fetch("statefulset", "raft-witness")["status"]["observedGeneration"] == 3)
        self.assertNotIn("a", self.fetch("pod", "raft-witness-0")["metadata"]["labels"])
        run("kubectl", "delete", "pod", "raft-witness-0")
        until("a new witness", lambda: "a" in self.fetch("pod", "raft-witness-0")["metadata"]["labels"])

    def test_a_member_is_removed_before_its_pod_in_a_conversion(self) -> None:
        run("helm", "install", "raft", self.chart_of_0_3_0())
        self.report(raft_0=True, raft_1=True, raft_2=True)
        upgrade = ("upgrade", "raft", CHART, "--reuse-values")
        self.assertIn("raft member remove raft-2", self.refusal(*upgrade, WITNESS))
        run("helm", *upgrade, "--set=witness.enabled=true")
        until("a rollout", lambda: "annotations" in self.fetch("pod", "raft-2")["metadata"])
        self.report(raft_2=False, raft_witness_0=True)  # as a removed member is
        self.assertEqual(self.upgrade_after_hook(WITNESS), 0)
        run("kubectl", "delete", "pvc", "data-raft-2")

        self.assertIn("raft member remove witness", self.refusal(*upgrade, "--set=replicas=3,witness.enabled=false"))
        run("helm", *upgrade, "--set=replicas=3")
        self.report(raft_witness_0=False)
        self.assertEqual(self.upgrade_after_hook("--set=witness.enabled=false"), 0)
        self.assertEqual(run("kubectl", "get", "statefulsets", "-o=name"), "statefulset.apps/raft\n")

    def test_a_release_of_0_3_0_with_values_that_it_ignored(self) -> None:
        run("helm", "install", "raft", self.chart_of_0_3_0(), "--set=replicaCount=5,fullnameOverride=store")
        self.report(raft_0=True, raft_1=False, raft_2=True)
        said = self.refusal("upgrade", "raft", CHART, "--reuse-values")
        run("sh", "-c", re.search("helm get values .*", said)[0] + " && sed -i /Count/d values.yaml", cwd=self.folder)
        upgrade = ("upgrade", "raft", CHART, f"--values={self.folder}/values.yaml")
        upgrade += ("--set", re.search(r"keep the data, add --set (\S+)", self.refusal(*upgrade))[1])
        self.assertIn("Not ready: raft-1.", self.refusal(*upgrade))
        self.report(raft_1=True)
        run("helm", *upgrade)
        self.assertEqual(run("kubectl", "get", "statefulsets", "-o=name"), "statefulset.apps/raft\n")

    def test_the_flag_that_a_failed_job_names_forces_the_next_upgrade(self) -> None:
        run("helm", "install", "raft", CHART, "--set=replicas=5")
        upgrade = ("upgrade", "raft", CHART, "--reuse-values", "--set=replicas=3", "--timeout=1s")
        self.assertIn("raft-members-removed", self.refusal(*upgrade))  # nothing runs the Job's pod
        (container,) = self.fetch("job", "raft-members-removed")["spec"]["template"]["spec"]["containers"]
        run("helm", *upgrade, "--set", re.search(r"anyway, add --set (\S+)", " ".join(container["command"]))[1])

    def test_each_subchart_checks_its_own_cluster(self) -> None:
        parent = self.parent_chart()
        run("helm", "install", "shop", parent, "--set=cache.fullnameOverride=cache,queue.enabled=false")
        self.report(cache_0=False, cache_1=True, cache_2=True)
        upgrade = ("upgrade", "shop", parent, "--set=cache.fullnameOverride=cache,queue.fullnameOverride=queue")
        run("helm", *upgrade)
        self.assertIn("--set cache.forceRevision=3", self.refusal(*upgrade, "--set=cache.memory=1Gi"))
        self.assertIn("--set queue.fullnameOverride=queue", self.refusal(*upgrade, "--set=queue.fullnameOverride=q"))
