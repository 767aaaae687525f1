"""What a machine does for an upgrade. Its executor calls `perform`, as root.

Each task first checks that the request is from the cluster that the machine belongs to now, because
a restored backup can contain requests. The parameters are listed in the leader's module `steps`.
"""

from __future__ import annotations

import asyncio
import contextlib
import random
import time
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import TYPE_CHECKING

from holdfast.api import kubeconfig
from holdfast.api.client import Client, Endpoint
from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.machines import machines
from holdfast.api.features.machines.machines import UpgradeTask
from holdfast.api.features.upgrades import upgrades
from holdfast.api.objects import readiness
from holdfast.api.tls import credentials
from holdfast.cli import quorum
from holdfast.cli.features.backups import download
from holdfast.cli.features.machines import layout, purge, releases, settings, systemd
from holdfast.cli.features.machines.executor import ActionAttempt, ActionError
from holdfast.cli.features.machines.switch import ReleaseSwitcher
from holdfast.cli.features.upgrades import packages
from holdfast.system.packages.package_files import ReleaseError
from holdfast.system.process import concurrency

if TYPE_CHECKING:
    from holdfast.api.machines.v1.machines_pb2 import MachineRequest

BACKUPS_MAX = 3
PATIENCE_S = 120.0
"""How long a task waits for the control plane."""
_PROBE_S = 10.0


def perform(request: MachineRequest, attempt: ActionAttempt) -> str:
    """Perform one of the `UpgradeTask`s, and return a message. Raises ActionError."""
    try:
        tasks = _MachineTasks(request, attempt)
        match request.action:
            case UpgradeTask.STAGE:
                return tasks.stage()
            case UpgradeTask.BACK_UP:
                return tasks.back_up()
            case _:
                return tasks.switch()
    except (ApiError, ReleaseError, OSError) as error:
        raise ActionError(f"{request.action}Failed", str(error)) from None


class _MachineTasks:
    def __init__(self, request: MachineRequest, attempt: ActionAttempt) -> None:
        self._parameters = dict(request.parameters)
        self._release = self._parameters["release"]
        self._attempt = attempt
        self._machine = settings.load()

    def stage(self) -> str:
        """Fetch the package, verify it, unpack it, and check that its command line starts."""
        file = self._attempt.directory / "package.deb"

        async def fetch(client: Client) -> None:
            members = list((await client.status()).members)
            random.shuffle(members)  # This spreads the downloads of many machines.
            members.sort(key=lambda member: member.name != self._machine.name)
            sources = [quorum.member_endpoint(member, self._endpoint()) for member in members]
            await packages.fetch(sources, self._parameters["sha256"], file)

        try:
            self._in_cluster(fetch)
            if releases.inspect(file).release != self._release:
                raise ReleaseError(f"the package does not hold the release {self._release}")
            releases.stage(file)
        finally:
            file.unlink(missing_ok=True)
        releases.prune(keep=[self._release])
        systemd.run(str(releases.ROOT / self._release / "bin/holdfast"), "upgrade", "--help")
        return f"{self._release} is unpacked"

    def back_up(self) -> str:
        """Save a backup file, and delete the oldest ones."""
        path = Path(upgrades.backup_file(self._parameters["upgrade"]))
        path.parent.mkdir(mode=0o700, exist_ok=True)
        self._in_cluster(lambda client: download.save(client, path))
        others = set(path.parent.glob(f"{upgrades.NAME_PREFIX}*")) - {path}
        for old in sorted(others, key=lambda each: -each.stat().st_mtime_ns)[BACKUPS_MAX - 1 :]:
            old.unlink()
        return f"saved {path}"

    def switch(self) -> str:
        """Switch to the release. A second try is the user's decision: it may crash the machine."""
        switcher = ReleaseSwitcher()
        if self._attempt.number > 1:
            switcher.recover()
            if (current := releases.current()) != self._release:
                message = f"the switch was interrupted, and the machine is back on {current}"
                raise ActionError("SwitchInterrupted", message)
        elif self._release not in releases.installed():
            raise ReleaseError(f"the release {self._release} is not in {releases.ROOT}")
        else:
            self._in_cluster(self._require_other_control_nodes)
            self._attempt.progress(f"switching to {self._release}")
            switcher.switch(self._release, probe=lambda: asyncio.run(self._why_unhealthy()))
        self._remove_unknown_units()
        return f"the machine runs {self._release}"

    def _remove_unknown_units(self) -> None:
        """Remove the storage daemon's units after a rollback to a release that has none."""
        if not releases.has_module(self._release, "storaged"):
            with contextlib.suppress(purge.PurgeError):  # That release never starts them.
                purge.remove_programs(purge.installed_units("storaged"), ())

    def _endpoint(self) -> Endpoint:
        if self._machine.is_control:
            return kubeconfig.load_admin(layout.KUBECONFIG)
        return credentials.load(layout.CREDENTIALS)

    def _in_cluster(self, work: Callable[[Client], Awaitable[object]]) -> None:
        """Run `work` in the request's cluster, and repeat it while that is unavailable."""

        async def once() -> None:
            async with Client.connect(self._endpoint()) as client:
                if (await client.status()).cluster_id != self._parameters["clusterID"]:
                    raise ActionError("OtherCluster", "the request came from a restored backup")
                await work(client)

        deadline = time.monotonic() + PATIENCE_S
        while True:
            try:
                return asyncio.run(once())
            except ApiError as error:
                is_transient = error.reason in (*quorum.TRANSIENT_REASONS, Reason.TOO_MANY_REQUESTS)
                if not is_transient or time.monotonic() >= deadline:
                    raise
            time.sleep(3)

    async def _require_other_control_nodes(self, client: Client) -> None:
        """Ask them directly, because one may have failed since the leader made the request."""
        if self._machine.is_control and (
            obstacle := await quorum.check_members(client, self._endpoint(), (), "")
        ):
            raise ApiError(Reason.UNAVAILABLE, f"the switch did not begin, because {obstacle}")

    async def _why_unhealthy(self) -> str:
        """Return why the restarted programs do not serve the cluster yet, or ""."""
        name = self._machine.name
        try:
            async with concurrency.timeout(_PROBE_S), Client.connect(self._endpoint()) as client:
                if self._machine.is_control:
                    if obstacle := await quorum.check_members(client, self._endpoint(), [name], ""):
                        return obstacle
                    # This shows that it reports, and so can be told to go back, and that the
                    # cluster commits writes.
                    machine = await client.get(machines.RESOURCE, name)
                    if machine.status.controlRelease != self._release:
                        return "its control node has not reported to the cluster"
                if self._machine.is_node:
                    node = await client.get("nodes", name)
                    if node.status.nodeInfo.kubeletVersion.removeprefix("v") != self._release:
                        return "its node agent has not reported to the cluster"
                    if not readiness.node_ready(node):
                        return "its node is not ready"
        except ApiError as error:
            return error.message
        except TimeoutError:
            return "the control plane does not answer"
        return ""
