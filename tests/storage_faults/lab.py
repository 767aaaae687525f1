"""Three installed machines with a storage pool and PostgreSQL, and the checks after each fault."""

from __future__ import annotations

import contextlib
import functools
import http.client
import json
import ssl
import subprocess
import time
from collections.abc import Callable, Collection, Iterator
from pathlib import Path
from string import Template
from typing import Any

from bench import rest
from holdfast.api.features.storagepool import pools
from holdfast.api.objects import taints
from holdfast.api.objects.storage import replicated
from holdfast.cli.session import LOCAL_KUBECONFIG
from tests.machines.light import public_images
from tests.machines.sets import Machines
from tests.storage_faults import ledger
from tests.storage_faults.writers import RowWriters
from tests.support.installed_cluster import FIRST, WAIT_S, InstalledCluster
from tests.support.waiting import until

DISK_SIZE = "2Gi"
POD = "db-0"
POLL_S = 0.3
REQUEST_S = 5.0
EVIDENCE_S = 60.0


class StorageLab(InstalledCluster):
    """The cluster. `toleration_s` is PostgreSQL's toleration, or None for the default."""

    def __init__(self, machines: Machines, toleration_s: int | None) -> None:
        super().__init__(machines)
        self.toleration_s = toleration_s
        self.writers = RowWriters(self)

    def set_up(self) -> None:
        """Install everything that an earlier run on these machines has not."""
        self.machines.heal()
        self.machines.resume(*self.names)
        self.machines.power_on(*(name for name in self.names if not self.machines.on(name)))
        for name, step in (
            ("created", self.create),
            ("has-image", self._import_image),
            ("has-pool", lambda: self.holdfast("storage", "enable", "--size", DISK_SIZE)),
        ):
            if not (done := self.machines.directory / name).exists():
                step()
                done.touch()
        self.wait(self._is_healthy, "a healthy pool")
        toleration = {"key": taints.UNREACHABLE, "operator": "Exists", "effect": "NoExecute"}
        own = [{**toleration, "tolerationSeconds": self.toleration_s}] if self.toleration_s else []
        template = Template(Path(__file__).with_name("database.yaml").read_text())
        manifest = template.substitute(tolerations=json.dumps(own))
        self.holdfast("apply", "-f", "-", "--wait", "--timeout=5m", stdin=manifest)

    @property
    def primary(self) -> str:
        """The machine that acknowledged the last commit."""
        return self.writers.commits[-1].machine

    def others(self, machine: str) -> list[str]:
        """Return the two other machines."""
        return [name for name in self.names if name != machine]

    def pod(self) -> dict[str, Any]:
        """Return PostgreSQL's pod, or {} while it has none."""
        return self._get(f"{rest.PODS_PATH}/{POD}")

    def pool(self) -> dict[str, Any]:
        """Return the StoragePool."""
        return self._get(f"/apis/holdfast.dev/v1/storagepools/{replicated.POOL_NAME}")

    def volumes(self) -> list[dict[str, Any]]:
        """Return the PersistentVolumes."""
        return self._get("/api/v1/persistentvolumes")["items"]

    @contextlib.contextmanager
    def undisturbed(self) -> Iterator[None]:
        """Assert that PostgreSQL neither moves nor restarts because of the block."""
        before = self.writers.commits[-1].server
        yield
        self._settle()
        assert self.writers.commits[-1].server == before, "PostgreSQL was restarted"

    def wait(self, condition: Callable[[], object], description: str) -> None:
        """Poll until the condition holds."""
        until(condition, description, WAIT_S, POLL_S)

    def wait_for_commit(self, on: Collection[str] = ()) -> float:
        """Wait for a commit that begins after now on one of these machines, and return its time."""
        now, commits, seen = time.monotonic(), self.writers.commits, len(self.writers.commits)
        machines = on or self.names

        def times() -> list[float]:
            return [
                c.acknowledged_at
                for c in commits[seen:]
                if c.began_at > now and c.machine in machines
            ]

        until(times, f"a commit on {' or '.join(machines)}", WAIT_S)
        return times()[0]

    def check(self) -> None:
        """Wait until the cluster has recovered, and check the database."""
        self._settle()
        commits = list(self.writers.commits)
        assert not (late := ledger.by_replaced_servers(commits)), f"two writers: {late[:5]}"
        with self.writers.session(self.primary) as session:
            (rows,) = session.query("select string_agg(id::text, ' ') from rows")
        missing = ledger.lost(commits, set(map(int, rows.split())))
        assert not missing, f"{len(missing)} acknowledged rows are lost: {missing[:5]}"
        amcheck = ("pg_amcheck", "--install-missing", "--heapallindexed", "--parent-check")
        self.holdfast("exec", POD, "--", *amcheck, on=self.primary)
        self.wait(self._is_healthy, "a healthy pool")

    def save_evidence(self, directory: Path) -> None:
        """Save what each running machine has logged, and what it knows of the cluster."""
        directory.mkdir(parents=True, exist_ok=True)
        self.machines.resume(*self.names)
        commands = {
            "objects": "holdfast get -o yaml storagepools,nodes,pods,volumeattachments,events",
            "journal": "journalctl --merge --since=-20min --output=short-precise",
            "processes": "ps -eo pid,stat,etime,wchan:24,args",
        }
        for machine in filter(self.machines.on, self.names):
            for name, command in commands.items():
                with contextlib.suppress(subprocess.TimeoutExpired):
                    result = self.attempt(machine, *command.split(), timeout_s=EVIDENCE_S)
                    (directory / f"{machine}-{name}").write_text(result.stdout + result.stderr)

    def _import_image(self) -> None:
        archive = self.copy(FIRST, public_images.archive("postgres:18"))
        self.holdfast("image", "import", archive)
        self.run(FIRST, "rm", archive)
        for name in self.names:
            self.run(name, "sync", "--file-system", "/var/lib/containerd")

    def _settle(self) -> None:
        self.wait_for_commit()
        self.wait(self._is_settled, "Ready nodes, of which only one has the volume mounted")
        self.wait_for_commit()

    def _is_settled(self) -> bool:
        if any(node["spec"].get("taints") for node in self._get("/api/v1/nodes")["items"]):
            return False
        pod = self.pod()
        if not pod or "deletionTimestamp" in pod["metadata"]:
            return False
        mounted = [n for n in self.names if "globalmount" in self.run(n, "cat", "/proc/1/mounts")]
        states = [container["state"] for container in pod["status"].get("containerStatuses", [])]
        return mounted == [pod["spec"].get("nodeName")] and any("running" in s for s in states)

    def _is_healthy(self) -> bool:
        """Return whether the pool has three copies of everything, by a status that is not stale."""
        pool = self.pool()
        status, boot_id = pool["status"], "/proc/sys/kernel/random/boot_id"
        return (
            status["phase"] == pools.PoolPhase.HEALTHY
            and status["observedGeneration"] == pool["metadata"]["generation"]
            and [disk["state"] for disk in status["disks"]] == ["Up"] * len(self.names)
            and status["data"]["space"] == replicated.PoolSpace.ENOUGH
            and all(node.get("okToStop") for node in status["nodes"])
            and {node.get("bootID") for node in status["nodes"]}
            == {self.run(name, "cat", boot_id).strip() for name in self.names}
        )

    @functools.cached_property
    def _admin(self) -> tuple[int, ssl.SSLContext]:
        copy = self.machines.directory / LOCAL_KUBECONFIG.name
        copy.touch(mode=0o600)
        copy.write_text(self.run(FIRST, "cat", str(LOCAL_KUBECONFIG)))
        return rest.admin(copy)

    def _get(self, path: str) -> dict[str, Any]:
        """Read from the first control node that answers, which costs far less than a command."""
        (port, tls), deadline = self._admin, time.monotonic() + WAIT_S
        while time.monotonic() < deadline:
            for address in self.addresses.values():
                client = http.client.HTTPSConnection(address, port, timeout=REQUEST_S, context=tls)
                with (
                    contextlib.closing(client),
                    contextlib.suppress(OSError, http.client.HTTPException),
                ):
                    with self.machines.lan.namespace("lan").entered():
                        client.request("GET", path)
                    response = client.getresponse()
                    if response.status in (200, 404):
                        return json.load(response) if response.status == 200 else {}
            time.sleep(POLL_S)
        raise AssertionError(f"no control node serves {path}")
