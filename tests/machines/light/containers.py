"""Run a private containerd for a test, in its own network namespace.

It has its own root, state and socket, the built-in images and a pod network.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from holdfast.node.agent import cni
from holdfast.runtime import containerd
from holdfast.runtime.cri import CriRuntime
from holdfast.runtime.images import install
from holdfast.runtime.interface import ContainerRuntimeError
from tests.machines.claims import claim
from tests.machines.light import runtimes
from tests.machines.light.programs import Program
from tests.machines.namespaces import Namespace

POD_CIDR = "10.244.7.0/24"
BRIDGE = "hf0"
READY_S = 60.0
REMOVALS_MAX = 100
"""The maximum number of attempts to remove one sandbox."""


class ContainerHost:
    """A containerd that keeps its files in `directory`.

    `home` is its network namespace. `runtime` is one of `runtimes.NAMES`, to run instead of the
    installed containerd. Tests put their pods below `cgroup_root`.
    """

    def __init__(self, home: Namespace, directory: Path, runtime: str = "") -> None:
        self.home = home
        self.directory = directory
        self.containerd = containerd.default_layout(directory / "containerd")
        self.cgroup_root = f"/{directory.name}"
        self._config = directory / "containerd" / "config.toml"
        argv = containerd.command(self._config)
        if runtime:
            argv = runtimes.command(runtime, self._config.parent)
        self._program = Program(home, argv, directory / "containerd.log")

    def start(self) -> None:
        """Start containerd; `wait_ready` waits until it serves."""
        layout = self.containerd
        layout.root.mkdir(parents=True, exist_ok=True)
        self._config.write_text(
            containerd.render_config(layout, containerd.detect_features(layout.root))
        )
        self._program.start()
        (self.directory / "containerd.pid").write_text(str(self._program.pid))

    async def wait_ready(self) -> None:
        """Wait until containerd responds."""
        await containerd.wait_ready(self.containerd.socket, READY_S)

    @property
    def runs(self) -> bool:
        """Return whether this containerd is running."""
        return self._program.runs

    def stop(self) -> None:
        """Stop containerd if it is running. Containers keep running."""
        if self.runs:
            self._program.stop()
        self._program.kill()

    async def remove_pods(self) -> None:
        """Stop and remove all pod sandboxes."""
        runtime = CriRuntime(self.containerd.socket)
        for sandbox in await runtime.list_sandboxes():
            await runtime.stop_sandbox(sandbox.id)
            for _ in range(REMOVALS_MAX):
                if await _try_remove(runtime, sandbox.id):
                    break
                await asyncio.sleep(0.1)
        await runtime.close()


async def _try_remove(runtime: CriRuntime, sandbox_id: str) -> bool:
    """Try to remove a sandbox.

    Return False if one of its containers is still starting or being removed, at the request of a
    node agent that has since been stopped.
    """
    try:
        await runtime.remove_sandbox(sandbox_id)
    except ContainerRuntimeError as error:
        if "failed to set removing state" not in error.message:
            raise
        return False
    return True


@contextmanager
def container_host(runtime: str = "") -> Iterator[ContainerHost]:
    """Yield a running `ContainerHost`, and remove it and its pods afterwards."""
    with claim() as directory:  # a private directory, cleaned up at the end
        home = Namespace(directory.name, "host")
        home.make()
        host = ContainerHost(home, directory, runtime)
        text = cni.render_conflist(POD_CIDR, BRIDGE, directory / "cni")
        cni.write(host.containerd.cni_conf_dir, text)
        host.start()
        try:
            asyncio.run(_prepare(host))
            yield host
        finally:
            asyncio.run(_clear(host))
            host.stop()


async def _clear(host: ContainerHost) -> None:
    if not host.runs:  # the test killed it
        host.stop()
        host.start()
        await host.wait_ready()
    await host.remove_pods()


async def _prepare(host: ContainerHost) -> None:
    await host.wait_ready()
    await install.ensure(host.containerd.socket)
