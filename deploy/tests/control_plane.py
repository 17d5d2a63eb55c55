"""The API server and the controllers of Kubernetes, without a kubelet."""

import json
import os
from typing import Any

from common import GATEWAY, PACKAGES, VERSION, Site, run, until

CONTROLLERS = "statefulset-controller,garbage-collector-controller,serviceaccount-controller"
CONTROLLERS += ",persistentvolumeclaim-protection-controller,resourcequota-controller,disruption-controller"
CONTROLLERS += ",job-controller,deployment-controller,replicaset-controller"
CHART = PACKAGES / f"raft-{VERSION}.tgz"
STORAGE_CLASS = """
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: { name: disks, annotations: { storageclass.kubernetes.io/is-default-class: "true" } }
provisioner: disks.example
volumeBindingMode: WaitForFirstConsumer
allowVolumeExpansion: true
"""
Json = dict[str, Any]


class ControlPlane(Site):
    def start_control_plane(self) -> None:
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
        run("kubectl", "apply", "-f", "-", input=STORAGE_CLASS)

    def fetch(self, *what: str) -> Json:
        return json.loads(run("kubectl", "get", *what, "-o", "json"))
