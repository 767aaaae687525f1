"""A program that makes the calls for which 9b8cb40 and 5b574466 have contradictory signatures.

Its argument is an empty directory.
"""

import asyncio
import contextlib
import dataclasses
import operator
import sys
import warnings
from pathlib import Path

from holdfast.api import kubeconfig
from holdfast.api.client import Client
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.rpc.v1.planning_pb2 import UrlRequest
from holdfast.cli.waiting import until_gone
from holdfast.control import metrics
from holdfast.control.cluster.leader import LeaderComponents, LeaderDependencies
from holdfast.control.cluster.observability import Observability
from holdfast.control.config import ControlConfig
from holdfast.control.federation.local_cluster import LocalCluster
from holdfast.control.federation.membership import Membership
from holdfast.control.gateway.distributor import RoutingDistributor
from holdfast.control.gateway.metrics.monitor import TrafficMonitor
from holdfast.control.main import ControlNode
from holdfast.control.monitoring.collector import MetricSources, create_collector
from holdfast.control.networkpolicy.distributor import PolicyDistributor
from holdfast.control.operations.agents import OperationAgents
from holdfast.control.planning.planner import Planner
from holdfast.control.rpc import services
from holdfast.control.rpc.federation import FederationService
from holdfast.control.rpc.services import NAMES, Parts, handlers
from holdfast.netproxy.dns.records import Record, RecordType, names_of
from holdfast.netproxy.dns.zone import Zone
from tests.ports import free_port

DIRECTORY = Path(sys.argv[1])
OLD_PARTS = (
    "engine cache verbs registry sessions streams authority tokens revocations planner "
    "authenticate group require peers encryption"
)


def use_config():
    first = DIRECTORY, ("127.0.0.1",), 1, 2
    for file in (None, Path("kubeconfig")):
        config = ControlConfig(*first, file, "one", peer_port=3)
        assert config == ControlConfig(*first, kubeconfig=file, name="one", peer_port=3)
        with warnings.catch_warnings(action="error"):
            config = ControlConfig(*first, False, file, "one")
        assert (config.state_metrics, config.kubeconfig, config.name) == (False, file, "one")


def use_zone():
    zone = Zone("cluster.local", ["10.244.0.0/16", "10.96.0.0/16"], "10.96.0.10")
    key, name = ("shop", "web"), "web.shop.svc.cluster.local"
    metadata = {"namespace": "shop", "name": "web"}
    service = core.Service(metadata=metadata, spec={"clusterIP": "10.96.0.7"})
    records = (Record(RecordType.A, "10.96.0.7"),)
    for put, remove in (
        ([names_of(service, [], zone.origin)], {"service": key, "names": {}}),
        ([{name: records}], {"service": key, "names": {}}),
        ([service, []], {"key": key, "service": None, "slices": []}),
    ):
        version = zone.version
        for _ in range(2):
            zone.put(key, *put)
            assert (zone.find(name).records, zone.version) == (records, version + 1)
        assert zone.find("shop.svc.cluster.local").exists
        zone.put(**remove)
        assert not zone.find(name).exists and not zone.find("shop.svc.cluster.local").exists
        assert zone.version == version + 2


def old_handlers(current, clock, rng):
    """Build a control node's handlers from only the components that 9b8cb40 had."""
    with warnings.catch_warnings(action="error"):
        values = (getattr(current, field.name) for field in dataclasses.fields(current))
        assert Parts(*values) == current
        assert {item.service_name() for item in handlers(current, clock, rng)} == {*NAMES}
    given = {name: getattr(current, name) for name in OLD_PARTS.split()}
    parts = Parts(*given.values())
    assert parts == Parts(**given) and operator.attrgetter(*given)(parts) == (*given.values(),)
    built = handlers(parts, clock, rng)
    served = {item.service_name().rpartition(".")[2] for item in built}
    assert served >= {"Resources", "Cluster", "Access", "Sessions", "Pods", "Usage", "Planning"}
    assert not served & {"Policies", "Gateways", "Federation"}
    return built


class OldControlNode(ControlNode):
    """Builds the features' objects itself, and passes them to the classes of 5b574466."""

    def build(self, old_class, **given):
        known = vars(self.core) | vars(self) | given
        names = {field.name for field in dataclasses.fields(old_class)}
        return old_class(**{name: known[name] for name in names & known.keys()})

    async def _build_leader(self, core):
        self.core, cache, registry, clock = core, core.cache, core.registry, core.clock
        sessions, error = core.sessions, core.leadership.not_leader_error
        self.policies = PolicyDistributor(cache, registry, sessions, clock, error)
        self.routing = RoutingDistributor(cache, registry, clock, sessions.gateway_applied, error)
        self.traffic = TrafficMonitor(cache, self.routing, clock, error)
        simulation = core.planner._dependencies
        self.planner = Planner(cache, simulation, core.tolerations, self.routing, self.traffic)
        local = LocalCluster(cache, registry, core.ca, self._cluster_id, tuple, clock)
        self.federation = Membership(local, core.join_tokens, core.secure_rng)
        self.operation_agents = OperationAgents(core.streams, None)
        self.api_endpoints = (await super()._build_leader(core))._api_endpoints
        records = Observability(self.config, cache, clock, core.rng)
        registry.observers.clear()
        core.hooks.components = records.attach(registry, sessions)
        assert records.tracer and records.usage and not records.spans
        return LeaderComponents(self.config, self.build(LeaderDependencies, floating_address=None))

    def create_handlers(self, core, guards, verbs, **given):
        service = FederationService(self.federation, self.engine, lambda: core.group.view)
        given |= {"verbs": verbs, "tokens": core.join_tokens, "federation": service}
        return old_handlers(self.build(Parts, **given, **guards._asdict()), core.clock, core.rng)

    def _collector(self, core, verbs, leader):
        given = {"lag": self._lag, "authenticator": self._authenticator, "data_dir": DIRECTORY}
        given |= dict.fromkeys(("audit_log", "spans", "raft"))
        self.collector = create_collector(
            self.build(MetricSources, verbs=verbs, leader=leader, **given)
        )
        return self.collector


async def use_parts():
    file = DIRECTORY / "kubeconfig"
    config = ControlConfig(DIRECTORY, ("127.0.0.1",), free_port(), 0, file, rest_port=free_port())
    async with contextlib.AsyncExitStack() as stack:
        node = OldControlNode(config, stack)
        services.create_handlers = node.create_handlers
        await node.start()
        await node.routing.term.wait_applied()
        assert (await node.planner.why_url(UrlRequest(url="http://shop.example"))).summary
        assert node.planner.request_series() is node.traffic.table
        assert b"holdfast_gateway_connected" in metrics.render(node.collector)
        client = await stack.enter_async_context(Client.connect(kubeconfig.load((file,))))
        made = await client.create("configmaps", core.ConfigMap(metadata={"name": "a"}), "default")
        assert (await client.get("configmaps", "a", "default")).metadata.uid == made.metadata.uid
        await client.delete("configmaps", "a", "default")
        await until_gone(client, "configmaps", "a", "default", made.metadata.uid)


use_config()
use_zone()
asyncio.run(use_parts())
