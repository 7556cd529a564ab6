"""Runs on each machine in place of the scheduler and the kubelet, which needs a container runtime.

The pod quorate-N runs on nodeN, and jobs on node4. A container is a transient unit with the manifest's command, user
and volumes, on a read-only root. An image is /opt/quorate, with /share/images/NAME on the PYTHONPATH.
While /run/node-failed exists, the machine runs no container.
"""

import base64
import json
import os
import socket
import ssl
import subprocess
import time
from contextlib import suppress
from pathlib import Path
from urllib.request import Request, urlopen

NODE = socket.gethostname()
CREDENTIALS = Path("/share/kubernetes")
FAILED = Path("/run/node-failed")


def api(path: str, method: str = "GET", body: dict | None = None) -> dict:
    headers = {
        "Authorization": f"Bearer {(CREDENTIALS / 'admin.token').read_text()}",
        "Content-Type": "application/merge-patch+json" if method == "PATCH" else "application/json",
    }
    url = f"https://10.77.0.14:6443/api/v1/namespaces/default/{path}"
    request = Request(url, body and json.dumps(body).encode(), headers, method=method)
    with urlopen(request, context=ssl.create_default_context(cafile=CREDENTIALS / "apiserver.crt")) as response:
        return json.load(response)


class Pod:
    def __init__(self, resource: dict) -> None:
        self.name, self.uid, self.spec = resource["metadata"]["name"], resource["metadata"]["uid"], resource["spec"]
        self.volumes = {volume["name"]: self._provide(volume) for volume in self.spec["volumes"]}
        self.containers = [*self.spec.get("initContainers", ()), *self.spec["containers"]]
        self.process, self.reported = None, None
        if "nodeName" not in self.spec:
            api(f"pods/{self.name}/binding", "POST", {"metadata": {"name": self.name}, "target": {"name": NODE}})

    def _provide(self, volume: dict) -> Path:
        folder = Path("/var/lib/volumes", f"{self.uid}-{volume['name']}")
        if "persistentVolumeClaim" in volume:
            claim = api(f"persistentvolumeclaims/{volume['persistentVolumeClaim']['claimName']}")["metadata"]
            if "deletionTimestamp" in claim:
                raise OSError(f"{claim['name']} is being deleted")
            folder = folder.with_name(claim["uid"])
        folder.mkdir(parents=True, exist_ok=True)
        os.chown(folder, 0, self.spec["securityContext"]["fsGroup"])
        folder.chmod(0o2775)
        if "secret" in volume:
            for name, content in api(f"secrets/{volume['secret']['secretName']}")["data"].items():
                (folder / name).write_bytes(base64.b64decode(content))
        return folder

    @property
    def _unit(self) -> str:
        return f"pod-{self.name}-{self.containers[0]['name']}"

    def _start(self) -> None:
        container = self.containers[0]
        properties = [
            "Type=exec",  # the unit is active only once its mounts exist, which `kubectl exec` enters
            f"User={self.spec['securityContext']['runAsUser']}",
            f"Environment=PYTHONPATH=/share/images/{container['image']}",
            *("WorkingDirectory=/data", "ProtectSystem=strict", "NoNewPrivileges=yes", "CapabilityBoundingSet="),
        ]
        for mount in container["volumeMounts"]:
            kind = "BindReadOnlyPaths" if mount.get("readOnly") else "BindPaths"
            properties.append(f"{kind}={self.volumes[mount['name']]}:{mount['mountPath']}")
        options = ["--wait", "--collect", "--expand-environment=no", *(f"--property={one}" for one in properties)]
        command = [*container.get("command", ["quorate"]), *container.get("args", ())]
        self.process = subprocess.Popen(["systemd-run", "--unit", self._unit, *options, *command])

    def stop(self) -> None:
        while self.process and self.process.poll() is None:
            subprocess.run(["systemctl", "stop", self._unit], check=False)
        self.process = None

    def _is_ready(self) -> bool:
        container = self.containers[0]
        if probe := container.get("readinessProbe"):
            [port] = (one["containerPort"] for one in container["ports"] if one["name"] == probe["httpGet"]["port"])
            url = f"http://{NODE}:{port}{probe['httpGet']['path']}"
            with suppress(OSError), urlopen(url, timeout=probe["timeoutSeconds"]):
                return True
        return False

    def reconcile(self) -> None:
        """Start the container that is due, and report the pod's status."""
        phase = "Pending" if len(self.containers) > 1 else "Running"
        if FAILED.exists():
            self.stop()
        elif self.process is None:
            self._start()
        elif (code := self.process.poll()) == 0 and phase == "Pending":
            del self.containers[0]
            self._start()
        elif code is not None and self.spec["restartPolicy"] == "Never":
            phase = "Failed" if code else "Succeeded"
        elif code is not None:
            self._start()
        status = {"phase": phase, "conditions": [{"type": "Ready", "status": str(self._is_ready())}]}
        if status != self.reported:
            api(f"pods/{self.name}/status", "PATCH", {"status": status})
            self.reported = status


def reconcile(pods: dict[str, Pod]) -> None:
    for resource in api("pods")["items"]:
        metadata, uid = resource["metadata"], resource["metadata"]["uid"]
        if f"node{metadata.get('labels', {}).get('apps.kubernetes.io/pod-index', 4)}" != NODE:
            continue
        if "deletionTimestamp" in metadata:
            if uid in pods:
                pods.pop(uid).stop()
            api(f"pods/{metadata['name']}", "DELETE", {"gracePeriodSeconds": 0, "preconditions": {"uid": uid}})
        elif resource["status"]["phase"] not in ("Succeeded", "Failed"):
            if uid not in pods:
                pods[uid] = Pod(resource)
            pods[uid].reconcile()


if __name__ == "__main__":
    running: dict[str, Pod] = {}
    while True:
        try:
            reconcile(running)
        except OSError as error:
            print(error, flush=True)
        time.sleep(1)
