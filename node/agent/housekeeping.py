"""Puts back what pods need on the host, after somebody has deleted or emptied it.

The agent calls these periodically. None needs the control plane, and each logs a failure and leaves
it to the next call.
"""

from __future__ import annotations

import contextlib
import subprocess
from collections.abc import Awaitable, Callable, Iterator

import structlog

from holdfast.api.errors import ApiError
from holdfast.node import directories
from holdfast.node.agent import containers
from holdfast.node.agent.cni import CniConfigurator
from holdfast.node.dependencies import NodeDependencies
from holdfast.node.machine import events
from holdfast.node.machine.containers import ContainerStage
from holdfast.node.machine.pod import PodMachine
from holdfast.node.machine.state import PodLifecycle, SandboxState
from holdfast.node.pod_manager import PodManager
from holdfast.node.volumemanager import mounter
from holdfast.node.volumes.files import VolumeError
from holdfast.runtime.interface import ContainerRuntimeError

IMAGE_PAUSE_CALLS = 30
"""How many calls skip the sandbox image after the runtime has failed to get it."""

log = structlog.get_logger()


class NodeHousekeeper:
    """Looks after one node. `images` imports the built-in images, given the sandbox image."""

    def __init__(
        self,
        deps: NodeDependencies,
        pods: PodManager,
        network: CniConfigurator,
        images: Callable[[str], Awaitable[object]] | None,
    ) -> None:
        self._deps = deps
        self._pods = pods
        self._network = network
        self._images = images
        self._image_pause = 0
        self.sandbox_image = ""
        """The image that the runtime is configured with, or "" while that is unknown."""

    def restore_cni_configuration(self) -> None:
        """Write the CNI configuration, before the runtime is asked whether it has one."""
        with _logging_failure("CNI configuration"):
            self._network.restore_file()

    async def restore_files(self) -> None:
        """Restore the agent's directories, and the pods' addresses and hosts files."""
        with _logging_failure("directories"):
            directories.create_private(self._deps.node_context.data)
        for machine in self._with_sandboxes():
            with _logging_failure(f"files of pod {machine.pod.metadata.name}"):
                self._restore_pod(machine)
        with _logging_failure("bridge"):
            await self._network.remove_former_gateways()

    async def restore_image(self) -> None:
        """Import the built-in images if the sandbox image is gone."""
        runtime, self._image_pause = self._deps.runtime, max(0, self._image_pause - 1)
        if self._images is None or self._image_pause:
            return
        # The PLEG reports a runtime that is down.
        with _logging_failure("sandbox image"), contextlib.suppress(ContainerRuntimeError):
            if (name := self.sandbox_image) and await runtime.image_status(name) is None:
                self._image_pause = IMAGE_PAUSE_CALLS
                await self._images(name)
                if await runtime.image_status(name) is not None:
                    self._image_pause = 0

    async def refresh_volumes(self) -> None:
        """Update the contents of ConfigMap, Secret and similar volumes."""
        for machine in list(self._pods.machines.values()):
            if machine.lifecycle is not PodLifecycle.LIVE or not machine.volumes_ready:
                continue
            directory = self._deps.node_context.pod_directory(machine.uid)
            try:
                await mounter.refresh(machine.pod, directory, self._deps.volume_sources)
            except (VolumeError, ApiError, OSError) as error:
                log.warning("volumes not refreshed", pod=machine.pod.metadata.name, why=str(error))

    def _with_sandboxes(self) -> list[PodMachine]:
        return [
            machine
            for machine in self._pods.machines.values()
            if machine.lifecycle is PodLifecycle.LIVE
            and machine.sandbox_state is SandboxState.READY
            and not machine.sandbox_stopped
        ]

    def _restore_pod(self, machine: PodMachine) -> None:
        """Restore a pod's files without an `await`, during which its sandbox could stop."""
        ips = (machine.ip, *machine.additional_ips)
        own = ips if machine.ip and not machine.pod.spec.hostNetwork else ()
        if not all(self._network.keep_address(ip, machine.sandbox_id) for ip in own):
            log.warning("replacing a sandbox of an earlier pod CIDR", pod=machine.pod.metadata.name)
            self._pods.deliver(machine.uid, events.SandboxExited(machine.sandbox_id))
        elif any(record.stage is ContainerStage.RUNNING for record in machine.records()):
            containers.ensure_hosts_file(self._deps, machine.pod, ips)


@contextlib.contextmanager
def _logging_failure(what: str) -> Iterator[None]:
    try:
        yield
    except (OSError, RuntimeError, ValueError, subprocess.SubprocessError) as error:
        log.warning("not restored, will retry", what=what, why=str(error))
