"""Test the traces of changes with the real registry and controllers, on a virtual clock."""

from __future__ import annotations

import asyncio
import random
from collections.abc import AsyncIterator
from typing import Any

import pytest

from holdfast.api.rpc.v1.sessions_pb2 import PodStep
from holdfast.api.rpc.v1.traces_pb2 import ChangeTrace, TraceSpan
from holdfast.control.controllers import create_controllers
from holdfast.control.features.tracing import tracker
from holdfast.control.features.tracing.records import DAEMON_SETS, DEPLOYMENTS, JOBS, KINDS, PODS
from holdfast.control.features.tracing.spans import TraceScope, build_trace, exported_spans
from holdfast.control.features.tracing.tracer import ChangeTracer
from holdfast.control.store.commands import Key
from tests.support.world import World


class TracedWorld(World):
    """A cluster with a tracer, and proxies whose revisions the test sets."""

    def __init__(self) -> None:
        super().__init__()
        self.applied = {"n1": 1, "n2": 1}
        self.bits = random.Random(1).getrandbits
        self.tracer = ChangeTracer(
            self.cache,
            lambda: self.now,
            lambda count: self.bits(count),
            lambda: min(self.applied.values()),
        )
        self.registry.observers.append(self.tracer.on_commit)

    async def deploy(
        self, resource: str = DEPLOYMENTS, image: str = "web", name: str = "web", **spec: Any
    ) -> None:
        labels, pod = {"app": name}, {"containers": [{"name": "web", "image": image}]}
        spec["template"] = {"metadata": {"labels": labels}, "spec": pod}
        if resource == JOBS:
            spec["template"]["spec"]["restartPolicy"] = "Never"
        else:
            spec["selector"] = {"matchLabels": labels}
        await self.add(resource, name, spec)

    async def add(self, resource: str, name: str, spec: dict[str, Any]) -> None:
        await self.create(
            resource, {"metadata": {"name": name, "namespace": "default"}, "spec": spec}
        )
        await self.settle()

    def traces(self, resource: str = DEPLOYMENTS, name: str = "web") -> list[ChangeTrace]:
        changes, lagging = self.tracer.tracker.changes_of, self.tracer.tracker.lagging_proxies
        return [
            build_trace(change, TraceScope(change.pods), lagging, self.now)
            for change in changes(Key(resource, "default", name))
        ]

    def span(self, name: str) -> TraceSpan:
        return next(span for span in self.traces()[0].spans if span.name == name)

    def report(self, node: str = "n1", **fields: Any) -> None:
        metadata = self.all(PODS)[0].metadata
        step = PodStep(namespace="default", pod=metadata.name, uid=metadata.uid, **fields)
        self.tracer.steps_reported(node, [step])


@pytest.fixture
async def world() -> AsyncIterator[TracedWorld]:
    cluster = TracedWorld()
    await cluster.boot()
    await cluster.node()
    cluster.start(*create_controllers())
    leading = asyncio.create_task(cluster.tracer.lead())
    await asyncio.sleep(0)
    yield cluster
    leading.cancel()
    await asyncio.gather(leading, return_exceptions=True)


@pytest.mark.parametrize("resource", sorted(KINDS.keys() - {PODS}))
async def test_every_workload_is_traced_to_its_pods(world: TracedWorld, resource: str) -> None:
    await world.deploy(resource)
    (trace,) = world.traces(resource)
    names = [span.name for span in trace.spans]
    assert names[:2] == [f"Create {KINDS[resource]}", "API write"]
    assert {f"{KINDS[resource]} controller", "Pod", "Node"} <= set(names)
    assert resource == DAEMON_SETS or "Scheduler" in names
    assert not any(span.unfinished or span.error for span in trace.spans)
    assert len({span.span_id for span in trace.spans}) == len(names)
    assert world.traces(PODS, world.all(PODS)[0].metadata.name)[0].trace_id == trace.trace_id


async def test_each_change_has_a_trace_that_follows_a_few_pods(world: TracedWorld) -> None:
    await world.deploy()
    await world.change(DEPLOYMENTS, "web", lambda web: setattr(web.spec, "replicas", 14))
    await world.settle()
    await world.change(DEPLOYMENTS, "web", lambda web: web.metadata.labels.update(a="b"))
    await world.change(
        DEPLOYMENTS, "web", lambda web: web.spec.template.metadata.labels.update(a="b")
    )
    await world.settle()
    assert [(trace.spans[0].name, trace.omitted_pods) for trace in world.traces()] == [
        ("Update Deployment", 4),
        ("Scale Deployment", 3),
        ("Create Deployment", 0),
    ]


async def test_a_replacement_pod_has_a_trace_of_its_own(world: TracedWorld) -> None:
    await world.deploy()
    await world.delete(PODS, world.all(PODS)[0].metadata.name)
    await world.settle()
    (trace,) = world.traces(PODS, world.all(PODS)[0].metadata.name)
    assert [span.name for span in trace.spans] == ["Create Pod", "API write", "Scheduler", "Node"]
    assert len(world.traces()) == 1


async def test_the_last_step_ends_when_the_slowest_proxy_has_applied(world: TracedWorld) -> None:
    await world.add("services", "web", {"selector": {"app": "web"}, "ports": [{"port": 80}]})
    for node, revision in world.applied.items():
        world.tracer.proxy_applied(node, revision, 0)
    await world.deploy()
    await world.wait(1)
    start_ms = world.span("Endpoints in kernel").start_ms
    for node, ago_s in (("n1", 0.5), ("n2", 1.75)):
        span = world.span("Endpoints in kernel")
        assert span.unfinished and node in span.attributes["holdfast.detail"]
        world.now += 1
        world.applied[node] = world.cache.revision
        world.tracer.proxy_applied(node, world.cache.revision, ago_s)
    span = world.span("Endpoints in kernel")
    assert (span.unfinished, start_ms + span.duration_ms) == (False, 1500)
    assert world.tracer.tracker.close_finished(world.now)


async def test_a_step_spans_its_attempts_and_only_its_node_reports_it(world: TracedWorld) -> None:
    await world.deploy(image="broken")
    world.now += 2
    world.report("n2", kind=PodStep.SANDBOX)
    world.report(kind=PodStep.PULL, started_ago_us=1_500_000, ended_ago_us=0, error="not found")
    pull = world.span("Pull")
    assert (pull.start_ms, pull.unfinished, pull.error) == (500, True, "not found")
    world.now += 2
    world.report(kind=PodStep.PULL, started_ago_us=500_000, ended_ago_us=250_000)
    pull = world.span("Pull")
    assert (pull.duration_ms, pull.unfinished, pull.error) == (3250, False, "")
    assert "Sandbox" not in [span.name for span in world.traces()[0].spans]


async def test_the_output_of_a_probe_is_only_for_those_who_may_read_events(
    world: TracedWorld,
) -> None:
    await world.deploy(image="broken")
    world.report(kind=PodStep.CONTAINER, ended_ago_us=0)
    world.report(kind=PodStep.PROBE, error="readiness probe failed: DB_PASSWORD=hunter2")
    (change,) = world.tracer.tracker.changes_of(Key(DEPLOYMENTS, "default", "web"))
    change.pods[0].problem = ""
    exported = str(build_trace(change, TraceScope(change.pods), lambda _: (), world.now))
    assert "readiness probe failed" in exported and "hunter2" not in exported
    scope = TraceScope(change.pods, has_events=True)
    assert "hunter2" in str(build_trace(change, scope, lambda _: (), world.now))


async def test_a_failed_step_quotes_no_secret(world: TracedWorld) -> None:
    metadata = {"name": "db", "namespace": "default"}
    await world.create("secrets", {"metadata": metadata, "stringData": {"A": "hush-hush"}})
    container = {"name": "web", "image": "broken", "envFrom": [{"secretRef": {"name": "db"}}]}
    await world.add(PODS, "web", {"containers": [container]})
    world.report(kind=PodStep.CONTAINER, error="exec: hush-hush --token literal")
    (change,) = world.tracer.tracker.changes_of(Key(PODS, "default", "web"))
    (trace,) = world.traces(PODS)
    assert "exec: [redacted] --token literal" in str(trace)
    assert "exec: [redacted] --token [redacted]" in str([*exported_spans(change, trace)])


async def test_a_change_that_never_finishes_is_closed(world: TracedWorld) -> None:
    await world.deploy(image="broken")
    assert not world.tracer.tracker.close_finished(world.now + tracker.OPEN_S_MAX - 1)
    assert world.tracer.tracker.close_finished(world.now + tracker.OPEN_S_MAX)
    node = world.span("Node")
    assert (node.error, node.duration_ms) == ("did not finish", tracker.OPEN_S_MAX * 1000)


async def test_a_wait_for_a_dependency_is_a_step(world: TracedWorld) -> None:
    pod = {"containers": [{"name": "web", "image": "web"}]}
    labels, annotations = {"app": "web"}, {"holdfast.dev/depends-on": "service/db"}
    template = {"metadata": {"labels": labels}, "spec": pod}
    metadata = {"name": "web", "namespace": "default", "annotations": annotations}
    spec = {"selector": {"matchLabels": labels}, "template": template}
    await world.create(DEPLOYMENTS, {"metadata": metadata, "spec": spec})
    await world.settle()
    await world.wait(5)
    span = world.span("Dependencies")
    assert span.unfinished and "service/db" in span.attributes["holdfast.detail"]


async def test_an_error_costs_only_the_traces(world: TracedWorld) -> None:
    bits, world.bits = world.bits, lambda count: count // 0
    await world.deploy(name="untraced")
    assert (len(world.all(PODS)), world.traces(name="untraced")) == (1, [])
    world.bits = bits
    await world.deploy()
    assert len(world.traces()) == 1


async def test_the_number_of_traces_of_an_object_is_bounded(world: TracedWorld) -> None:
    await world.deploy(replicas=0)
    for _ in range(tracker.CHANGES_PER_OBJECT_MAX + 2):
        await world.change(
            DEPLOYMENTS, "web", lambda web: setattr(web.spec, "paused", not web.spec.paused)
        )
    assert len(world.traces()) == len(world.tracer.tracker.open) == tracker.CHANGES_PER_OBJECT_MAX
