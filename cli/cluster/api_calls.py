"""The helper process that calls the API for the supervisor of `holdfast up`. See `api_helper`.

Its only argument is the cluster's data directory. It exits when the supervisor closes the socket.
"""

from __future__ import annotations

import asyncio
import json
import os
import socket
import sys
from pathlib import Path

import uvloop

from holdfast.api import kubeconfig
from holdfast.api.core.v1 import core_pb2
from holdfast.api.errors import ApiError
from holdfast.api.objects import conditions
from holdfast.cli.cluster import control_plane
from holdfast.cli.cluster import settings as settings_module
from holdfast.cli.cluster.settings import LocalClusterSettings
from holdfast.system.process import logs
from holdfast.system.process.concurrency import wait_for_event

NODES_WAIT_S = 0.25
"""How long `node_changes` waits for a change, and so how long it can delay another request."""


class StartupCalls:
    """The methods that the supervisor calls. Their arguments and results are JSON values."""

    def __init__(self, settings: LocalClusterSettings) -> None:
        self._settings = settings
        self._watch: asyncio.Task[None] | None = None
        self._changes: dict[str, str] = {}  # of nodes, not yet sent to the supervisor
        self._changed = asyncio.Event()

    async def create_token(self, control: bool) -> str:
        """Create a join token for a worker node, or for a control node if `control` is true."""
        async with control_plane.connect(self._settings) as client:
            return await control_plane.create_join_token(client, control=control)

    async def node_changes(self) -> dict[str, str]:
        """Return why each node that changed since the last call is not Ready, or "" if it is."""
        self._watch = self._watch or asyncio.create_task(self._watch_nodes())
        await wait_for_event(self._changed, NODES_WAIT_S)
        if self._watch.done():
            self._watch.result()
        self._changed.clear()
        changes, self._changes = self._changes, {}
        return changes

    async def label_gateway_nodes(self) -> None:
        """Allow each node to run a gateway, unless that was decided before."""
        client = control_plane.connect(self._settings)
        await control_plane.label_gateway_nodes(client, self._settings.node_names)

    async def switch_kube_context(self) -> str:
        """Add the cluster to the files in $KUBECONFIG, and return a line on how to use it.

        Return "" if commands already find this cluster. If $KUBECONFIG is not set or the merge
        fails, the line tells you which value to export.
        """
        settings, local_config = self._settings, self._settings.kubeconfig
        files = tuple(
            Path(part) for part in os.environ.get("KUBECONFIG", "").split(os.pathsep) if part
        )
        if local_config in files or (not files and settings.data_dir == settings_module.DATA_DIR):
            return ""
        export_hint = f"to use it: export KUBECONFIG={local_config}"
        if not files:
            return export_hint
        try:
            written = kubeconfig.join(files, local_config)
        except (ApiError, OSError) as error:
            return f"{error}\n{export_hint}"
        return f'switched to context "{kubeconfig.NAME}" in {written}'

    async def _watch_nodes(self) -> None:
        async with control_plane.connect(self._settings) as client:
            async for batch in client.watch("nodes"):
                for node in (event.object for event in batch):
                    # A node that was Ready once counts as started, whatever happens afterwards.
                    if (
                        isinstance(node, core_pb2.Node)
                        and self._changes.get(node.metadata.name) != ""
                    ):
                        self._changes[node.metadata.name] = _why_not_ready(node)
                        self._changed.set()


def _why_not_ready(node: core_pb2.Node) -> str:
    if conditions.is_true(node.status.conditions, "Ready"):
        return ""
    ready = conditions.condition(node.status.conditions, "Ready")
    return (ready and (ready.message or ready.reason)) or "its agent has reported no status"


async def _serve(calls: StartupCalls) -> None:
    reader, writer = await asyncio.open_connection(sock=socket.socket(fileno=sys.stdin.fileno()))
    async for line in reader:
        method, arguments = json.loads(line)
        try:
            response = {"result": await getattr(calls, method)(**arguments)}
        except ApiError as error:
            response = {"reason": error.reason, "message": error.message}
        writer.write(json.dumps(response).encode() + b"\n")


def main() -> None:
    """Answer the supervisor's requests."""
    logs.configure("up")
    settings = settings_module.load(Path(sys.argv[1]))
    assert settings is not None, "the supervisor saves the settings before it starts this process"
    uvloop.run(_serve(StartupCalls(settings)))


if __name__ == "__main__":
    main()
