"""Creates the ClusterNetwork, and adds the service that measures the paths between nodes."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

import structlog

from holdfast.api.clusternetworks.v1.clusternetworks_pb2 import ClusterNetwork
from holdfast.api.errors import ApiError
from holdfast.api.features.network.cluster_network import (
    KEY,
    NAME,
    RESOURCE,
    EncryptionMode,
)
from holdfast.api.features.network.paths import SERVICE
from holdfast.api.objects.network_access import NetworkAccess
from holdfast.api.rpc.v1.network_pb2 import MeasureNetworkRequest
from holdfast.api.transport.handlers import ServiceHandler
from holdfast.control.cache import Cache
from holdfast.control.cluster.leader import TRANSIENT
from holdfast.control.cluster.manager import ControlManager, RpcGuards
from holdfast.control.features.network.access import ClusterPodRanges
from holdfast.control.features.network.measurement import NetworkMeasurer
from holdfast.control.registry import Intent, IntentVerb, Registry
from holdfast.control.registry.bootstrap import IDENTITY
from holdfast.control.rpc.interceptors import leader_only, unary
from holdfast.control.store import formats


def register(manager: ControlManager) -> None:
    """Add the feature to a control node."""
    manager.hooks.bootstrap.append(partial(create_network, manager.registry, manager.cache))
    manager.hooks.services.append(partial(_services, manager))
    registry = manager.registry
    manager.planner.hooks.live_data.append(lambda: ClusterPodRanges(registry.ranges.pod_ranges))


def _services(manager: ControlManager, rpc: RpcGuards) -> Iterator[ServiceHandler]:
    measure = leader_only(rpc.require, NetworkMeasurer(manager.cache, manager.streams).measure)
    handler = unary("Network/Measure", rpc.authenticate, MeasureNetworkRequest, measure)
    yield ServiceHandler(SERVICE, {"Measure": handler})


async def create_network(registry: Registry, cache: Cache) -> None:
    """Create the ClusterNetwork if there is none. Raises ApiError."""
    if cache.get(*KEY):
        return
    # A cluster from before the ClusterNetwork got its present format after its first namespace.
    written, namespace = cache.get(*formats.KEY), cache.get("namespaces", "", "kube-system")
    is_new = written and namespace and written.revision < namespace.created
    network = ClusterNetwork()
    network.spec.encryption = EncryptionMode.AUTO if is_new else EncryptionMode.NONE
    if is_new:
        network.spec.access = NetworkAccess.CLOSED
    intent = Intent(IntentVerb.CREATE, RESOURCE, "", NAME, network)
    (result,) = await registry.commit([intent], IDENTITY)
    if isinstance(result, ApiError):
        if result.reason in TRANSIENT:
            raise result
        # An admission policy that denies it must not keep the cluster from having a leader.
        structlog.get_logger().warning("the ClusterNetwork was not created", why=result.message)
