"""Adds the gateway's routing table, certificates and measurements to a control node."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import partial

from prometheus_client.metrics_core import Metric

from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.gateway import gateway
from holdfast.api.rpc.v1.planning_pb2 import ConnectionReply, UrlRequest
from holdfast.api.transport.handlers import ServiceHandler
from holdfast.control.cluster.manager import (
    ControllerInputs,
    ControlManager,
    LeaderTerm,
    RpcGuards,
    Running,
)
from holdfast.control.controllers.hpa import HpaController
from holdfast.control.controllers.registration import ControllerRegistration
from holdfast.control.features.federation.peers import Peers
from holdfast.control.features.federation.setup import create_membership
from holdfast.control.features.gateway.certificates.federated.service import ChallengesService
from holdfast.control.features.gateway.certificates.loop import CertificateLoop
from holdfast.control.features.gateway.distributor import RoutingDistributor
from holdfast.control.features.gateway.service import GatewaysService
from holdfast.control.features.gateway.traffic.monitor import TrafficMonitor
from holdfast.control.features.gateway.traffic.service import TrafficServices
from holdfast.control.features.gateway.unprotected_ingresses import keep_serving
from holdfast.control.features.tracing.setup import create_exporter
from holdfast.control.features.usage.setup import create_ledger
from holdfast.control.monitoring.families import gauge
from holdfast.control.planning.diagnosis.context import DiagnosisContext
from holdfast.control.planning.planner import Planner
from holdfast.control.registry.shipped_crds import CrdAddition, CrdBundle
from holdfast.system.process import imports

GATEWAY_API = CrdBundle(gateway.GROUP, "gateway_api")
ADDED_KINDS = CrdAddition(
    GATEWAY_API, (gateway.TCP_ROUTES, gateway.UDP_ROUTES, gateway.BACKEND_TLS_POLICIES)
)


def register(manager: ControlManager) -> None:
    """Create and add the distributor of the routing table and the monitor of requests."""
    cache, clock, not_leader = manager.cache, manager.clock, manager.leadership.not_leader_error
    routing = RoutingDistributor(
        cache, manager.registry, clock, manager.sessions.gateway_applied, not_leader
    )
    ledger, exporter = manager.shared(create_ledger), manager.shared(create_exporter)
    history = ledger.requests if ledger else None
    traffic = TrafficMonitor(cache, routing, clock, not_leader, history, exporter)
    extend_planner(manager.planner, routing, traffic)

    def peers() -> Peers | None:
        runner = manager.shared(create_membership).runner
        return runner.peers if runner else None

    add(manager, routing, traffic, peers)
    manager.hooks.bootstrap.append(partial(keep_serving, manager.registry, cache))
    challenges = ChallengesService(cache, routing, peers)
    manager.hooks.services.append(lambda rpc: [challenges.handler(*rpc)])


def add(
    manager: ControlManager,
    routing: RoutingDistributor,
    traffic: TrafficMonitor,
    peers: Callable[[], Peers | None] = lambda: None,
) -> None:
    """Connect the controllers and the gateways to the distributor and the monitor."""
    hooks, cache, clock = manager.hooks, manager.cache, manager.clock
    histograms = ControllerRegistration(
        create=lambda _: traffic.new_histogram_collector(), runs_in_plan=False
    )

    def connect_controllers(inputs: ControllerInputs) -> None:
        inputs.routing, inputs.requests = routing.term, traffic
        inputs.extra.append(histograms)

    def run_certificates(term: LeaderTerm) -> Running:
        table, record = routing.term, term.recorder.record
        assert table is not None, "the routing table starts first"
        return CertificateLoop(
            cache, manager.registry, table, manager.ca, clock, record, term.number
        ).run(peers)

    def run_traffic(term: LeaderTerm) -> Running:
        runner, hpa = term.runner, term.controller(HpaController)

        def wake_workloads(namespace: str) -> None:
            """Run the autoscalers for whose workloads the gateways hold requests."""
            runner.enqueue(hpa, hpa.keys_to_wake(cache, namespace))

        manager.sessions.observe_pod_metrics(traffic.on_pod_metrics)
        return traffic.lead(wake_workloads, runner.deliver_requests)

    def services(rpc: RpcGuards) -> Iterator[ServiceHandler]:
        yield GatewaysService(routing, rpc.authenticate, rpc.require).handler()
        yield from TrafficServices(traffic, cache, *rpc, clock).handlers()

    def metrics() -> Iterator[Metric]:
        yield from traffic.metric_families()
        if (table := routing.term) is not None:
            connected = {(node,): is_up for node, is_up in table.gateway_connections().items()}
            text = "Whether a node's gateway is connected to the leader."
            yield gauge("holdfast_gateway_connected", text, ("node",), connected)

    hooks.routing = routing
    hooks.crds += [GATEWAY_API, ADDED_KINDS]
    hooks.before_controllers["routing"] = routing.lead
    hooks.controller_inputs.append(connect_controllers)
    hooks.leader_components |= {"certificates": run_certificates, "traffic": run_traffic}
    hooks.services.append(services)
    hooks.metrics.append(metrics)


def extend_planner(
    planner: Planner, routing: RoutingDistributor | None, traffic: TrafficMonitor | None
) -> None:
    """Give health rules the gateways' measurements, and answer `holdfast why URL`."""

    async def explain(context: DiagnosisContext, request: UrlRequest) -> ConnectionReply:
        await imports.preload("holdfast.control.features.gateway.health.urls")
        from holdfast.control.features.gateway.health.urls import explain_url

        term, series = routing.term if routing else None, traffic.table if traffic else None
        if term is None or not term.is_synced:
            raise ApiError(Reason.UNAVAILABLE, "the routing table is just being built: try again")
        return await explain_url(context, dict(term.items), dict(term.gateways), request, series)

    planner.hooks.explainers[UrlRequest] = explain
    planner.hooks.live_data.append(lambda: routing and routing.term and routing.term.connections)
    planner.hooks.live_data.append(lambda: traffic.table if traffic else None)
