"""Reports for `holdfast plan` what a change of the ClusterNetwork would start.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Collection, Iterator
from contextlib import asynccontextmanager

from holdfast.api.features.network.cluster_network import KEY, NAME, EncryptionPhase, access_summary
from holdfast.api.objects.node_network import WIREGUARD_PORT
from holdfast.control.features.network import nodes, stages
from holdfast.control.planning.diagnosis.context import DiagnosisContext
from holdfast.control.planning.simulation.hooks import PlanHooks, SimulatedChange


def _remarks(context: DiagnosisContext, written: Collection[tuple[str, str, str]]) -> Iterator[str]:
    if KEY not in written or (entry := context.get(*KEY)) is None:
        return
    network, subject = entry.message, f"clusternetwork/{NAME}:"
    states = {each.key.name: nodes.encryption_of(each.message) for each in context.list("nodes")}
    proxies = sum(state.has_proxy for state in states.values())
    has_pairs = proxies + bool(context.list("peernodes.holdfast.dev")) > 1
    inventory = stages.NetworkInventory(states, has_pairs, network.status.exposure)
    status, _ = stages.next_status(network, inventory, context.now)
    if status.phase == EncryptionPhase.ENABLING:
        yield f"{subject} the nodes would change to WireGuard, on UDP port {WIREGUARD_PORT}"
    elif status.phase == EncryptionPhase.DISABLING:
        yield f"{subject} pod traffic between nodes would no longer be encrypted"
    if status.keyRotation.id != network.status.keyRotation.id:
        yield f"{subject} all nodes would replace their WireGuard keys"


@asynccontextmanager
async def _compare_access(change: SimulatedChange) -> AsyncIterator[None]:
    def summary() -> str:
        entry = change.context.get(*KEY)
        return access_summary(entry.message) if entry else ""

    before = summary()
    yield
    if (after := summary()) != before:
        change.reply.remarks.append(f"clusternetwork/{NAME}: afterwards, {after}")


def register(hooks: PlanHooks) -> None:
    """Add the remarks about the ClusterNetwork."""
    hooks.add_remarks(_remarks)
    hooks.comparisons.append(_compare_access)
