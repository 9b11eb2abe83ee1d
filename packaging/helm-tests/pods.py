"""Stands in for the scheduler, the kubelet, DNS and the volume provisioner.

Each pod gets a network namespace with a new address. Each container is an unprivileged process in a chroot, with the host's /usr,
and can write only to the pod's volumes. Only the image `baton` exists.
"""

import base64
import contextlib
import itertools
import json
import re
import shlex
import shutil
import subprocess
import threading
import time
import urllib.error
import urllib.request
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from control_plane import PROXY, WORK, api, run

CONNECT_POD = """
ip netns add $1
ip link add $1 master pods up type veth peer eth0 netns $1
ip -n $1 address add $2/24 dev eth0
ip -n $1 link set eth0 up
ip -n $1 link set lo up
"""


class Node:
    def __init__(self, binaries: Path, logs: Path) -> None:
        self.logs = logs
        self.pods: dict[str, Pod] = {}
        # The pods that must not start, as (namespace, name).
        self.down: set[tuple[str, str]] = set()
        self.lock = threading.Lock()
        (WORK / "bin").mkdir()
        for program in "batond", "batonctl":
            shutil.copy(binaries / program, WORK / "bin")
        run("ip", "-batch", "-", stdin="link add pods up address 02:00:00:00:00:01 type bridge\naddr add 10.0.0.1/24 dev pods\n")
        for controller in self.run_pods, bind_volumes:
            threading.Thread(target=controller, daemon=True).start()

    def run_pods(self) -> None:
        numbers = itertools.count(2)
        for event, manifest in watch("pods"):
            uid = manifest["metadata"]["uid"]
            if event == "ADDED":
                self.pods[uid] = Pod(self, manifest, next(numbers))
                threading.Thread(target=self.pods[uid].live, daemon=True).start()
            elif event == "DELETED" or "deletionTimestamp" in manifest["metadata"]:
                self.pods[uid].deleted.set()

    def publish_names(self) -> None:
        """Resolves each member's name to its pod, and the client Service's name to the ready members."""
        with self.lock:
            text = "127.0.0.1 localhost\n"
            for pod in list(self.pods.values()):
                if "subdomain" in pod.spec and not pod.gone:
                    service = f"{pod.metadata['labels']['app']}.{pod.namespace}" if pod.ready else ""
                    text += f"{pod.address} {pod.name}.{pod.spec['subdomain']}.{pod.namespace} {service}\n"
            (WORK / "hosts.new").write_text(text)
            (WORK / "hosts.new").replace(WORK / "hosts")


def watch(resource: str) -> Iterator[tuple[str, Any]]:
    for line in urllib.request.urlopen(f"{PROXY}/api/v1/{resource}?watch=true&resourceVersion=0"):
        event = json.loads(line)
        yield event["type"], event["object"]


def bind_volumes() -> None:
    for event, claim in watch("persistentvolumeclaims"):
        if event == "ADDED":
            path = "namespaces/{namespace}/persistentvolumeclaims/{name}/status".format(**claim["metadata"])
            api(path, "PATCH", {"status": {"phase": "Bound"}})


def expand(text: str, variables: dict[str, str]) -> str:
    return re.sub(r"\$\$|\$\((\w+)\)", lambda match: variables.get(match[1], match[0]) if match[1] else "$", text)


class PodDeletedError(Exception):
    pass


class Pod:
    def __init__(self, node: Node, manifest: Any, number: int) -> None:
        self.node = node
        self.metadata, self.spec = manifest["metadata"], manifest["spec"]
        self.name, self.namespace = self.metadata["name"], self.metadata["namespace"]
        self.path = f"namespaces/{self.namespace}/pods/{self.name}"
        self.network, self.address = f"pod{number}", f"10.0.0.{number}"
        self.log = node.logs / f"{self.namespace}.{self.name}.{number}.log"
        self.volumes: dict[str, Path] = {}
        self.processes: list[subprocess.Popen[bytes]] = []
        self.deleted = threading.Event()
        self.ready = self.gone = False
        # The pod's node is unreachable, so no kubelet confirms its deletion.
        self.is_lost = False

    def live(self) -> None:
        api(f"{self.path}/binding", "POST", {"metadata": {"name": self.name}, "target": {"name": "node"}})
        run("sh", "-ec", CONNECT_POD, "sh", self.network, self.address)
        etc = WORK / self.network / "etc"
        etc.mkdir(parents=True)
        (etc / "hosts").symlink_to(WORK / "hosts")
        (etc / "nsswitch.conf").write_text("hosts: files\n")
        self.node.publish_names()
        succeeded = False
        with contextlib.suppress(PodDeletedError):
            succeeded = self.run_containers()
        self.report("Running", ready=False)
        for process in self.processes:
            process.terminate()
            process.wait(self.spec["terminationGracePeriodSeconds"])
        run("ip", "link", "delete", self.network)
        self.gone = True
        if self.is_lost:
            return
        self.report("Succeeded" if succeeded else "Failed", ready=False)
        self.deleted.wait()
        # The API server may already have removed a pod that has terminated.
        with contextlib.suppress(OSError):
            api(self.path, "DELETE", {"gracePeriodSeconds": 0, "preconditions": {"uid": self.metadata["uid"]}})

    def run_containers(self) -> bool:
        [main] = self.spec["containers"]
        self.wait(lambda: main["image"] == "baton" and (self.namespace, self.name) not in self.node.down)
        self.volumes = {volume["name"]: self.provision(volume) for volume in self.spec.get("volumes", [])}
        if not all(map(self.run_container, self.spec.get("initContainers", []))):
            return False
        while self.spec["restartPolicy"] == "Always":
            self.run_container(main)
            time.sleep(1)
        return self.run_container(main)

    def run_container(self, container: Any) -> bool:
        """Waits until the container exits, or until a sidecar has started. Returns whether it succeeded."""
        with self.log.open("a") as log:
            command = self.command(container, *container.get("command", ["batond"]), *container.get("args", []))
            process = subprocess.Popen(command, stdout=log, stderr=log)
        self.processes.append(process)
        if container.get("restartPolicy") == "Always":
            self.wait(lambda: self.probe(container, "startupProbe"))
            return True
        self.report("Running", ready=False)
        while process.poll() is None:
            if self.probe(container, "readinessProbe") != self.ready:
                self.report("Running", ready=not self.ready)
            self.pause()
        return process.returncode == 0

    def pause(self) -> None:
        if self.deleted.wait(1 if self.ready else 0.3):
            raise PodDeletedError

    def wait(self, condition: Callable[[], bool]) -> None:
        while not condition():
            self.pause()

    def probe(self, container: Any, kind: str) -> bool:
        if kind not in container:
            return True
        request = container[kind]["httpGet"]
        ports = {port["name"]: port["containerPort"] for port in container.get("ports", [])}
        url = f"http://{self.address}:{ports.get(request['port'], request['port'])}{request['path']}"
        with contextlib.suppress(OSError), urllib.request.urlopen(url, timeout=container[kind]["timeoutSeconds"]):
            return True
        return False

    def report(self, phase: str, ready: bool) -> None:
        self.ready = ready
        self.node.publish_names()
        status = {"phase": phase, "conditions": [{"type": "Ready", "status": str(ready)}]}
        api(f"{self.path}/status", "PATCH", {"status": status})

    def get(self, resource: str, name: str) -> Any:
        """Waits for a missing object, as the kubelet does. `helm uninstall` can delete a ConfigMap while its pod starts."""
        while True:
            try:
                return api(f"namespaces/{self.namespace}/{resource}/{name}")
            except urllib.error.HTTPError as error:
                if error.code != 404:
                    raise
            self.pause()

    def secret(self, name: str) -> dict[str, str]:
        return {key: base64.b64decode(value).decode() for key, value in self.get("secrets", name)["data"].items()}

    def provision(self, volume: Any) -> Path:
        directory = WORK / f"{self.network}-{volume['name']}"
        if claim := volume.get("persistentVolumeClaim"):
            metadata = self.get("persistentvolumeclaims", claim["claimName"])["metadata"]
            directory = WORK / metadata["uid"]
        directory.mkdir(exist_ok=True)
        shutil.chown(directory, self.spec["securityContext"]["runAsUser"])
        if "secret" in volume:
            for key, value in self.secret(volume["secret"]["secretName"]).items():
                (directory / key).write_text(value)
        return directory

    def environment(self, container: Any) -> dict[str, str]:
        variables = {"PATH": f"{WORK}/bin:/usr/bin"}
        for source in container.get("envFrom", []):
            match source:
                case {"configMapRef": {"name": name}}:
                    variables |= self.get("configmaps", name)["data"]
                case {"secretRef": {"name": name}}:
                    variables |= self.secret(name)
        for variable in container.get("env", []):
            match variable.get("valueFrom"):
                case {"fieldRef": {"fieldPath": path}}:
                    value = self.metadata[path.removeprefix("metadata.")]
                case {"secretKeyRef": {"name": name, "key": key}}:
                    value = self.secret(name)[key]
                case _:
                    value = expand(variable["value"], variables)
            variables[variable["name"]] = value
        return variables

    def command(self, container: Any, *arguments: str) -> list[str]:
        """Returns the command line that runs a program in a container."""
        root = WORK / self.network
        mounts = [(Path(path), path, False) for path in ("/usr", "/lib", "/lib64", "/bin", "/dev", "/proc", str(WORK))]
        mounts += [(self.volumes[it["name"]], it["mountPath"], it.get("readOnly")) for it in container.get("volumeMounts", [])]
        script = []
        for source, target, read_only in mounts:
            if source.exists():
                script.append(f"mount --mkdir --bind {'-r' if read_only else ''} {source} {root}{target}")
        variables = self.environment(container)
        user = "{runAsUser}:{fsGroup}".format(**self.spec["securityContext"])
        program = [f"{name}={value}" for name, value in variables.items()] + [expand(it, variables) for it in arguments]
        script.append(f"exec chroot --userspec={user} {root} env -i {shlex.join(program)}")
        return ["ip", "netns", "exec", self.network, "sh", "-ec", "\n".join(script)]
