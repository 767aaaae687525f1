"""An in-memory cluster with a network, workloads and a gateway."""

from __future__ import annotations

from holdfast.control.planning.diagnosis.context import DiagnosisContext, Permits, permit_all
from tests.features.gateway.explained import ExplainedWorld
from tests.features.network.world import NetworkWorld

SERVICE = ("services", "default", "web")


class ShopWorld(ExplainedWorld, NetworkWorld):
    """A cluster that also runs workloads and the gateway's controllers."""


def problems(world: NetworkWorld, key: tuple, permits: Permits = permit_all) -> str:
    context = DiagnosisContext(world.cache, world.now, permits)
    return "\n".join(context.rules.examine(context, world.cache.get(*key)).lasting())
