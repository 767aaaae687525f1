"""The registry of the part `setup`, with which features extend the node agent.

Every agent loads that part, so it imports rarely used code only inside functions.
"""

from __future__ import annotations

import pkgutil
from collections.abc import Awaitable, Callable, Mapping
from contextlib import AsyncExitStack
from dataclasses import dataclass, field
from functools import cache
from pathlib import Path
from typing import TYPE_CHECKING, Protocol

from holdfast.api.feature_table import register_features

if TYPE_CHECKING:
    from holdfast.api.client import Client, Event
    from holdfast.api.rpc.v1.sessions_pb2 import Ticket
    from holdfast.node.agent.settings import AgentSettings
    from holdfast.node.dependencies import NodeDependencies
    from holdfast.node.hollow import HollowNode
    from holdfast.node.images.puller import ImagePuller
    from holdfast.node.machine.pod import PodMachine
    from holdfast.node.pod_manager import PodManager
    from holdfast.node.stats.collector import UsageRecorder
    from holdfast.node.stats.full_volumes import ClaimObserver
    from holdfast.node.streams.dial import Perform, TicketStream
    from holdfast.node.uplink.writer import StatusWriter
    from holdfast.node.volumedata.context import Action, TaskRelay
    from holdfast.node.volumedata.executor import VolumeTaskExecutor


@dataclass(slots=True)
class AgentParts:
    """The components of a real node agent, which each `NodeHooks.on_agent` hook receives.

    A feature uses the fields up to `credentials_dir`, and extends the agent through the later ones.
    """

    deps: NodeDependencies
    settings: AgentSettings
    pods: PodManager
    volume_tasks: VolumeTaskExecutor
    synced_pods: Callable[[], Mapping[str, PodMachine] | None]
    """Returns the pods' state machines by UID, or None until all are known."""
    leave_services: Callable[[str], Awaitable[bool]]
    """Waits until no proxy sends new connections to the pod with this UID."""
    writer: StatusWriter
    """Records Events."""
    image_puller: Callable[[], ImagePuller]
    """Returns what pulls the pods' images, once the agent is built."""
    credentials_dir: Path = field(default_factory=Path, kw_only=True)
    """The directory with the node's certificate, and with netproxy's sockets."""
    claim_observers: list[ClaimObserver] = field(default_factory=list)
    performers: dict[str, Perform] = field(default_factory=dict)
    """The handlers of the leader's requests, by their field in the ticket."""
    usage_recorder: UsageRecorder | None = None
    disk_reclaimers: list[Callable[[], Awaitable[bool]]] = field(default_factory=list)
    """Each erases its most expendable item on the agent's disk, or returns False if it has none.

    While that disk is short of space or inodes, they are called repeatedly before any eviction.
    """
    would_keep_deleted: Callable[[int | None], Awaitable[bool]] | None = None
    """Says whether the disk has room for a deleted volume of so many bytes, or of unknown size."""
    on_stop: AsyncExitStack = field(default_factory=AsyncExitStack)
    """It is closed when the agent stops."""


class ConnectedTask(Protocol):
    """Background work that lasts for as long as the node uses one certificate."""

    async def run(self) -> None:
        """Run until cancelled."""

    def on_node(self, batch: list[Event]) -> None:
        """Handle the events of this node's Node."""

    def refresh(self) -> None:
        """Handle a change of the control nodes' addresses."""


class NodeHooks:
    """What the features add to every agent."""

    def __init__(self) -> None:
        self.declared_features: list[str] = []
        """Entries for `status.declaredFeatures` of a real node."""
        self.on_agent: list[Callable[[AgentParts], None]] = []
        """These are called while a real agent is being built."""
        self.connected_tasks: list[Callable[[Client, bytes, Path], ConnectedTask]] = []
        """Each gets the node's client, the CA certificate and the node's directory."""
        self.hollow_performers: dict[
            str, Callable[[HollowNode, Ticket, TicketStream], Awaitable[None]]
        ] = {}
        """A hollow node's handlers of the leader's requests, by their field in the ticket."""
        self.volume_actions: dict[str, str] = {}
        """The "module:function" of each `Action`, by its field in VolumeTask."""
        self.volume_cleanups: list[Callable[[Path], None]] = []
        """Each removes what a killed agent left in the directory of VolumeTasks, and may block."""
        self.task_relay: Callable[[], TaskRelay] | None = None
        """Creates the way to the leader for a VolumeTask that is relayed."""

    def volume_action(self, name: str) -> Action | None:
        """Import and return an action, or return None if there is none of that name."""
        location = self.volume_actions.get(name)
        return pkgutil.resolve_name(location) if location else None


@cache
def node_hooks() -> NodeHooks:
    """Return the hooks of all features."""
    return register_features("node", "setup", NodeHooks())
