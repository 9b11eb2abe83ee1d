"""The procedures of docs/kubernetes.md. The scenarios run concurrently, each in its own Kubernetes namespace."""

import json
import os
import re
import shutil
import signal
import sys
import time
import traceback
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

import control_plane
from control_plane import WORK, CommandError, api, certify, run, until
from pods import Node, Pod

PACKAGING = Path(__file__).resolve().parent.parent
CHART = PACKAGING / "helm"


class Release:
    def __init__(self, node: Node, namespace: str) -> None:
        self.node, self.namespace = node, namespace
        self.static_chart = node.logs / "static-chart.tgz"
        self.old_chart = node.logs / "old-chart.tgz"
        self.released_chart = node.logs / "released-chart.tgz"
        self.prunable: set[str] = set()
        api("namespaces", "POST", {"metadata": {"name": namespace, "labels": {"pod-security.kubernetes.io/enforce": "restricted"}}})
        members = ",".join(f"DNS:baton-{number}.baton-members.{namespace}" for number in range(5))
        certify(namespace, f"DNS:baton.{namespace},{members}")
        files = {"ca.crt": "ca.crt", "tls.crt": f"{namespace}.crt", "tls.key": f"{namespace}.key"}
        self.add_secret("tls", {key: Path(file).read_text() for key, file in files.items()})

    def add_secret(self, name: str, data: dict[str, str]) -> None:
        api(f"namespaces/{self.namespace}/secrets", "POST", {"metadata": {"name": name}, "stringData": data})

    def kubectl(self, arguments: str, stdin: str = "") -> str:
        return run("kubectl", "--namespace", self.namespace, *arguments.split(), stdin=stdin)

    def helm(self, command: str, *values: str, chart: Path = CHART) -> str:
        verb, *flags = command.split()
        if verb in ("install", "upgrade", "template"):
            flags += [str(chart), *(f"--set={value}" for value in ("image=baton", *values))]
        return run("helm", "--namespace", self.namespace, verb, "baton", *flags)

    def sync(self, *values: str, chart: Path = CHART) -> None:
        """Imitates an Argo CD sync, which orders the hooks and prunes the objects that are no longer rendered."""
        phases: dict[str, list[str]] = {"pre": [], "": [], "post": []}
        for text in self.helm("template", *values, chart=chart).split("\n---\n"):
            hook = re.search("argoproj.io/hook: .*", text) or re.search("helm.sh/hook: .*", text)
            for phase in set(re.findall("pre|post", hook[0].lower())) if hook else {""}:
                phases[phase].append(text)
        stale, self.prunable = self.prunable, set()
        for phase, texts in phases.items():
            names = self.kubectl("apply -o name -f -", "\n---\n".join(texts)).split() if texts else []
            if not phase:
                self.prunable = {name for name, text in zip(names, texts, strict=True) if "Prune=false" not in text}
                for name in stale - set(names):
                    self.kubectl(f"delete --ignore-not-found --wait=false {name}")
            if any(name.startswith("job.") for name in names):
                self.kubectl("wait job --all --for=condition=complete --timeout=240s")
                self.kubectl("delete job --all")

    def pods(self, pattern: str = r"baton-\d") -> list[Pod]:
        """Returns the pods that have ever existed, oldest first."""
        return [pod for pod in list(self.node.pods.values()) if pod.namespace == self.namespace and re.match(pattern, pod.name)]

    def exec(self, command: str, member: int = 0) -> str:
        pod = self.pods(f"baton-{member}")[-1]
        command = f"env BATONCTL_DIAL_TIMEOUT=20s BATONCTL_COMMAND_TIMEOUT=60s {command}"
        return run(*pod.command(pod.spec["containers"][0], *command.split()))

    def write(self) -> None:
        until("a write succeeds", lambda: self.exec("batonctl put key kept"))

    def expect_cluster(self, size: int) -> None:
        """Waits until exactly `size` pods are voters, and each of them has the written key."""

        def is_complete() -> bool:
            if [pod.ready for pod in self.pods() if not pod.gone] != [True] * size:
                return False
            members = json.loads(self.exec("batonctl member list -w json"))["members"]
            return [member.get("isLearner", False) for member in members] == [False] * size and all(
                self.exec("batonctl get key --print-value-only", member) == "kept" for member in range(size)
            )

        until(f"{size} members have the data", is_complete)

    def is_revision_raised(self) -> bool:
        revision: int = json.loads(self.exec("batonctl get key -w json"))["header"]["revision"]
        return revision > 1_000_000_000

    @contextmanager
    def stopped(self, *members: int) -> Iterator[None]:
        names = [f"baton-{member}" for member in members]
        self.node.down |= {(self.namespace, name) for name in names}
        self.kubectl(f"delete pod {' '.join(names)}")
        until("the pods are replaced", lambda: not any(self.pods(name)[-1].gone for name in names))
        yield
        self.node.down -= {(self.namespace, name) for name in names}

    def lose_volumes(self, *members: int) -> None:
        directories = [self.pods(f"baton-{member}")[-1].volumes["data"] / "data" for member in members]
        with self.stopped(*members):
            for directory in directories:
                shutil.rmtree(directory)

    def expect_no_cluster(self, *members: int) -> None:
        def results(probe: str) -> list[bool]:
            pods = [self.pods(f"baton-{member}")[-1] for member in members]
            return [pod.probe(pod.spec["containers"][0], probe) for pod in pods]

        until("the empty members are live", lambda: all(results("livenessProbe")))
        # Several election timeouts. No event marks a cluster that does not form.
        time.sleep(5)
        assert not any(results("readinessProbe"))

    def expect_only_members_as_peers(self) -> None:
        def connect(files: str) -> None:
            url = f"https://{self.pods('baton-0')[-1].address}:2380/version"
            run("curl", "-sS", "--insecure", "--tls-max", "1.2", f"-E{files}.crt", "--key", f"{files}.key", url)

        volumes = self.pods("baton-0")[-1].volumes
        connect(f"{volumes.get('peer-tls', volumes['tls'])}/tls")
        certify(f"{self.namespace}-app", "IP:10.0.0.1")
        with refused("curl: (35)"):
            connect(f"{self.namespace}-app")


@contextmanager
def refused(message: str) -> Iterator[None]:
    try:
        yield
    except CommandError as error:
        assert message in str(error), error
    else:
        raise AssertionError(f"expected the error {message!r}")


def secure(release: Release) -> None:
    """A cluster with TLS and users restricts its clients, and is restored from its backup volume."""
    values = "tlsSecret=tls", "auth.enabled=true", "auth.users.app.grants={readwrite:app/*}", "backup.enabled=true,backup.every=2s"
    # Retention must not delete the backup that is chosen below.
    release.helm("install --wait", *values, "backup.keep=200")
    release.write()
    release.expect_only_members_as_peers()
    app = f"BATONCTL_USER=app BATONCTL_PASSWORD={release.pods()[0].secret('baton-user-app')['password']} batonctl"
    with refused("permission denied"):
        release.exec(f"{app} get key")
    backup = next_backup(release.pods("baton-backup")[-1].volumes["backups"])
    with refused("running cluster"):
        release.helm("upgrade", *values, f"restore.file={backup}")
    release.helm("uninstall")
    with refused("Delete them first"):
        release.helm("install", *values, f"restore.file={backup}")
    release.kubectl("delete pvc -l app=baton")
    release.helm("install --wait --wait-for-jobs", *values, f"restore.file={backup}")
    release.helm("upgrade --reset-values --wait", *values)
    release.expect_cluster(3)
    assert release.is_revision_raised()
    release.exec(f"{app} put app/key value")


def next_backup(directory: Path) -> str:
    """Returns the name of a complete backup that started after this call."""
    known = set(directory.glob("*.db"))
    until("three more backups exist", lambda: len(set(directory.glob("*.db")) - known) >= 3)
    return sorted(directory.glob("*.db"))[-2].name


def upload(release: Release) -> None:
    """An uploaded backup is restored once, as a planned move, and not again when the volume is lost."""
    bucket = WORK / "bucket"
    bucket.mkdir()
    bucket.chmod(0o777)
    release.add_secret("bucket", {"BUCKET": str(bucket)})
    values = "members=1,backup.enabled=true,backup.every=1s,backup.image=baton,backup.envSecret=bucket"
    release.helm("install --wait", values, 'backup.upload=cp "$1" "$BUCKET"')
    release.write()
    backup = next_backup(bucket)
    release.helm("uninstall")
    release.kubectl("delete pvc --all")
    release.helm("install --wait --wait-for-jobs", values, "restore.plannedMove=true", f'restore.download=cat "$BUCKET/{backup}"')
    release.helm("upgrade --reset-values --wait", "members=1")
    release.expect_cluster(1)
    assert not release.is_revision_raised()
    release.lose_volumes(0)
    release.helm("upgrade --reuse-values")
    release.expect_no_cluster(0)


def override(release: Release) -> None:
    """A restored member of an old release keeps its quota, and `ignore-peers` ends its wait."""
    values = "backup.enabled=true,backup.every=1s,backup.keep=200"
    release.helm("install --wait", values, chart=release.old_chart)
    release.write()
    release.expect_cluster(3)

    def quota() -> object:
        [endpoint] = json.loads(release.exec("batonctl endpoint status -w json"))
        return endpoint["Status"]["dbSizeQuota"]

    old_quota = quota()
    backup = next_backup(release.pods("baton-backup")[-1].volumes["backups"])
    release.helm("uninstall")
    release.kubectl("delete pvc -l app=baton")
    values = "members=1,extraArgs={--quota-backend-bytes=2147483648}"
    release.helm("install --wait --wait-for-jobs", values, f"restore.file={backup}")
    # The upgrade's hook blocks until the member serves.
    upgrading = ThreadPoolExecutor().submit(release.helm, "upgrade --reset-values --wait", values)
    release.expect_no_cluster(0)

    manual = (PACKAGING.parent / "docs/kubernetes.md").read_text()
    [commands] = re.findall(r"```sh\n([^`]*ignore-peers)\n```", manual)
    run("sh", "-ec", commands.replace("kubectl", f"kubectl --namespace {release.namespace}"))
    pod = release.pods("baton-0")[-1]
    [container] = api(pod.path)["spec"]["ephemeralContainers"]
    run(*pod.command(container, *container["command"]))
    upgrading.result()
    release.expect_cluster(1)
    assert quota() == old_quota


def volumes(release: Release) -> None:
    """One lost volume heals. Two lost volumes form no second cluster, and the survivor recovers the data."""
    release.helm("install --wait")
    release.write()
    release.exec("batonctl counter add ids 1")
    release.lose_volumes(0)
    release.expect_cluster(3)
    with release.stopped(2):
        release.lose_volumes(0, 1)
        release.expect_no_cluster(0, 1)
    release.helm("uninstall")
    release.kubectl("delete pod -l app=baton")
    release.kubectl("delete pvc data-baton-0 data-baton-1")
    release.helm("install", "restore.survivor=baton-2,restore.bumpCounters=1000", "extraArgs={--remove-dead-after=1h}")
    release.helm("upgrade --reset-values --wait")
    release.expect_cluster(3)
    assert release.is_revision_raised()
    assert release.exec("batonctl counter get ids") == "1001"


def scaling(release: Release) -> None:
    """Scaling to five members and back restarts no member, and leaves no dead voters."""
    release.helm("install --wait", "tlsSecret=tls,clientCertAuth=false,auth.enabled=true")
    release.write()
    release.helm("upgrade --reuse-values --wait", "members=5")
    release.expect_cluster(5)
    release.helm("upgrade --reuse-values --wait", "members=3")
    release.expect_cluster(3)
    assert len(release.pods()) == 5
    with release.stopped(2):
        release.write()
    release.expect_cluster(3)


def rollback(release: Release) -> None:
    """An upgrade completes an installation whose image was wrong. A rollback resizes the cluster."""
    release.helm("install", "members=1,image=missing")
    until("the pod is scheduled", lambda: release.kubectl("get pod baton-0 -o jsonpath={.spec.nodeName}"))
    release.helm("upgrade --reuse-values --wait --wait-for-jobs")
    release.write()
    release.helm("upgrade --reuse-values --wait", "members=3,extraArgs={--log-level=info}")
    release.expect_cluster(3)
    with refused("Upgrade twice"):
        release.helm("upgrade --reset-values", "members=1")
    # A rollback skips that check, and stops all three pods together.
    release.helm("rollback --wait")
    release.expect_cluster(1)


def degraded(release: Release) -> None:
    """While a node is lost, no upgrade stops a second member. The runbook replaces the lost one."""
    release.helm("install --wait")
    release.write()
    lost = release.pods("baton-1")[-1]
    lost.is_lost = True
    lost.deleted.set()
    until("the node is lost", lambda: lost.gone)
    release.helm("upgrade")
    with refused("baton-1 is not ready"):
        release.helm("upgrade", "image=missing")
    release.helm("upgrade --dry-run=server", "image=missing,upgradeWhileDegraded=true")
    release.kubectl("delete pvc data-baton-1 --wait=false")
    release.kubectl("delete pod baton-1 --force")
    release.expect_cluster(3)
    assert len(release.pods()) == 4
    # A failed rollout has stopped only the last member, so its repair needs no override.
    release.helm("upgrade", "image=missing")
    until("the last pod is replaced", lambda: len(release.pods()) == 5)
    release.helm("upgrade --wait")
    release.expect_cluster(3)


def argo(release: Release) -> None:
    """Under Argo CD, a cluster of an old chart is restored from its backup volume, and resized."""
    values = "members=1,peerTlsSecret=tls,backup.enabled=true,backup.every=1s,backup.keep=200"
    release.sync(values, chart=release.old_chart)
    values += ",autopilot.init=false"
    release.write()
    backup = next_backup(release.pods("baton-backup")[-1].volumes["backups"])
    release.kubectl("scale statefulset baton --replicas=0")
    release.kubectl("delete pvc data-baton-0")
    release.sync(values, f"restore.file={backup}")
    release.sync(values, "members=3")
    release.expect_cluster(3)
    assert release.is_revision_raised()
    release.sync(values)
    release.expect_cluster(1)


def storage(release: Release) -> None:
    """An upgrade from a chart that set no quota adds none, and the runbook changes the size of the volumes."""
    release.helm("install --wait", "members=1", chart=release.old_chart)
    release.write()
    release.helm("upgrade --wait", "members=1")
    assert "--quota-backend-bytes" not in release.kubectl("get statefulset baton -o yaml")
    release.kubectl("delete statefulset baton --cascade=orphan")
    release.helm("upgrade --wait", "members=1,storage.size=20Gi")
    release.expect_cluster(1)


def upgrade(release: Release) -> None:
    """An upgrade from the chart of the last release keeps the data."""
    release.helm("install --wait", "members=1", chart=release.released_chart)
    release.write()
    # This also reuses the defaults of values that the chart has removed.
    release.helm("upgrade --reuse-values --wait")
    release.helm("upgrade --wait", "members=1")
    release.expect_cluster(1)


def static(release: Release) -> None:
    """A release of the chart without autopilot is unchanged by an upgrade, and can opt in."""
    release.helm("install --wait", "tlsSecret=tls", chart=release.static_chart)
    tls = "--cacert=/etc/baton/tls/ca.crt --cert=/etc/baton/tls/tls.crt --key=/etc/baton/tls/tls.key"
    until("a write succeeds", lambda: release.exec(f"batonctl --endpoints=https://baton.static:2379 {tls} put key kept"))
    release.helm("upgrade --reuse-values --wait")
    assert len(release.pods()) == 3
    with refused("changing members needs autopilot"):
        release.helm("upgrade --reuse-values", "members=5")
    release.helm("upgrade --reuse-values --wait", "autopilot.enabled=true")
    release.expect_only_members_as_peers()
    release.lose_volumes(1)
    release.expect_cluster(3)


def plaintext(release: Release) -> None:
    """A release without peer TLS gets autopilot only as an explicitly insecure cluster."""
    release.helm("install --wait", "members=1", chart=release.static_chart)
    release.write()
    with refused("updates to statefulset spec"):
        release.kubectl("apply --dry-run=server -f -", release.helm("template", "members=1"))
    release.helm("upgrade --wait", "members=1")
    assert "--autopilot" not in release.pods()[-1].spec["containers"][0]["args"]
    with refused("autopilot.insecure=true"):
        release.helm("upgrade --reuse-values", "autopilot.enabled=true")
    release.helm("upgrade --reuse-values --wait", "autopilot.enabled=true,autopilot.insecure=true")
    release.expect_cluster(1)


def choices(release: Release) -> None:
    """A recovery gets exactly the options that the values choose."""

    def options(*values: str) -> list[str]:
        return re.findall(r"(?:bump|planned)-\S+", release.helm("template", *values))

    for source in "restore.file=backup.db", "restore.survivor=baton-2":
        assert options(source) == []
        assert options(source, "restore.bumpCounters=0") == ["bump-counters=0"]
        assert options(source, "restore.plannedMove=true") == ["planned-move"]
        with refused("keeps the counters"):
            options(source, "restore.plannedMove=true,restore.bumpCounters=0")
        with refused("restore.bump was removed"):
            options(source, "restore.bump=1000000000")


def manifest(release: Release) -> None:
    """Without autopilot, the chart renders kubernetes.yaml."""

    def parse(text: str) -> list[str]:
        return sorted(release.kubectl('create --dry-run=client -o jsonpath={@}{"\\n"} -f -', text).splitlines())

    plain = re.sub(r"image: \S+", "image: baton", (PACKAGING / "kubernetes.yaml").read_text())
    rendered = re.sub(r".*baton/template-hash.*", "", release.helm("template", "autopilot.enabled=false"))
    assert parse(rendered) == parse(plain)


def main(binaries: str, logs: str, *names: str) -> bool:
    scenarios = {
        it.__name__: it
        for it in (
            secure,
            upload,
            override,
            volumes,
            scaling,
            rollback,
            degraded,
            argo,
            storage,
            upgrade,
            static,
            plaintext,
            choices,
            manifest,
        )
    }
    chosen = [scenarios[name] for name in names or scenarios]
    # The end of this process ends its PID namespace, and with it all pods.
    for number in signal.SIGINT, signal.SIGTERM:
        signal.signal(number, lambda *_: os._exit(1))
    os.umask(0o022)
    started = time.monotonic()
    control_plane.start(Path(logs))
    node = Node(Path(binaries), Path(logs))

    def passes(scenario: Callable[[Release], None]) -> bool:
        try:
            scenario(Release(node, scenario.__name__))
        except Exception:
            print(f"FAILED: {scenario.__name__}: {traceback.format_exc()}", flush=True)
            return False
        print(f"ok after {time.monotonic() - started:.0f} s: {scenario.__doc__}", flush=True)
        return True

    with ThreadPoolExecutor(len(chosen)) as pool:
        return all(list(pool.map(passes, chosen)))


if __name__ == "__main__":
    sys.exit(0 if main(*sys.argv[1:]) else 1)
