"""Test the helpers for conditions, readiness, owners, template hashes, events and IntOrString."""

from __future__ import annotations

import subprocess
import sys

import pytest
from hypothesis import given
from hypothesis import strategies as st

from holdfast.api import kinds
from holdfast.api.apps.v1 import apps_pb2 as apps
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.meta.v1 import meta_pb2 as meta
from holdfast.api.objects import (
    conditions,
    events,
    intorstring,
    owners,
    readiness,
    templates,
)
from holdfast.api.values import names


def test_transition_time_changes_only_with_the_status() -> None:
    status = core.PodStatus()
    assert conditions.set_condition(status.conditions, "Ready", "False", 10.7, "Starting")
    assert not conditions.set_condition(status.conditions, "Ready", "False", 20.0, "Starting")
    assert conditions.set_condition(status.conditions, "Ready", "False", 30.0, "Slow", "still")
    (condition,) = status.conditions
    assert (condition.reason, condition.message, condition.lastTransitionTime.seconds) == (
        "Slow",
        "still",
        10,
    )
    assert conditions.set_condition(status.conditions, "Ready", "True", 40.0)
    assert not condition.HasField("reason")
    assert condition.lastTransitionTime.seconds == 40
    assert conditions.is_true(status.conditions, "Ready")
    assert conditions.condition(status.conditions, "Initialized") is None


def test_a_deployment_condition_has_an_update_time() -> None:
    status = apps.DeploymentStatus()
    conditions.set_condition(status.conditions, "Progressing", "True", 10, "A")
    conditions.set_condition(status.conditions, "Progressing", "True", 20, "B")
    (condition,) = status.conditions
    assert (condition.lastUpdateTime.seconds, condition.lastTransitionTime.seconds) == (20, 10)


def _pod(phase: str = "Running", ready_since: int | None = None) -> core.Pod:
    pod = core.Pod()
    pod.status.phase = phase
    if ready_since is not None:
        conditions.set_condition(pod.status.conditions, "Ready", "True", ready_since)
    return pod


def test_readiness() -> None:
    ready = _pod(ready_since=100)
    assert readiness.pod_ready(ready)
    assert not readiness.pod_ready(_pod())
    assert readiness.pod_available(ready, 0, 100.0)
    assert not readiness.pod_available(ready, 10, 109.9)
    assert readiness.pod_available(ready, 10, 110.0)
    assert not readiness.pod_available(_pod(), 0, 100.0)
    assert readiness.pod_active(ready)
    assert readiness.pod_finished(_pod("Failed"))
    assert not readiness.pod_active(_pod("Succeeded"))
    ready.metadata.deletionTimestamp.seconds = 5
    assert not readiness.pod_active(ready)
    assert not readiness.node_ready(core.Node())


def test_owners() -> None:
    kind = kinds.by_word("rs")
    owner = apps.ReplicaSet()
    owner.metadata.name, owner.metadata.uid = "web-1", "u1"
    pod = core.Pod()
    assert owners.controller_of(pod.metadata) is None
    pod.metadata.ownerReferences.add(uid="u0")
    pod.metadata.ownerReferences.append(owners.controller_reference(kind, owner))
    controller = owners.controller_of(pod.metadata)
    assert controller is not None
    assert (controller.apiVersion, controller.kind, controller.name, controller.uid) == (
        "apps/v1",
        "ReplicaSet",
        "web-1",
        "u1",
    )
    assert controller.blockOwnerDeletion
    assert owners.is_controlled_by(pod.metadata, "u1")
    assert not owners.is_controlled_by(pod.metadata, "u0")


def _template(image: str = "i", **labels: str) -> core.PodTemplateSpec:
    template = core.PodTemplateSpec()
    template.spec.containers.add(name="c", image=image)
    for key, value in labels.items():
        template.metadata.labels[key] = value
    return template


def test_template_hash_depends_only_on_content() -> None:
    digest = templates.hash(_template(a="1", b="2"))
    assert digest == templates.hash(_template(b="2", a="1"))
    assert digest != templates.hash(_template(a="1"))
    assert digest != templates.hash(_template("j", a="1", b="2"))
    assert digest != templates.hash(_template(a="1", b="2"), collision_count=1)
    assert len(digest) == templates.LENGTH
    # The validators return "" for a valid name.
    assert names.label("a-" + digest) == names.label_value(digest) == ""


def test_template_hash_is_the_same_in_every_process() -> None:
    program = (
        "from holdfast.api.core.v1 import core_pb2 as c; from holdfast.api.objects import templates"
        "\nt = c.PodTemplateSpec(); t.spec.containers.add(name='c', image='i')"
        "\nfor k in 'xyzabc': t.metadata.labels[k] = k"
        "\nprint(templates.hash(t))"
    )
    run = subprocess.run([sys.executable, "-c", program], capture_output=True, check=True)
    labels = {key: key for key in "abcxyz"}
    assert run.stdout.decode().strip() == templates.hash(_template(**labels))


def test_events() -> None:
    pod = core.Pod()
    pod.metadata.name, pod.metadata.namespace, pod.metadata.uid = "web-1", "shop", "u1"
    reference = events.object_reference(kinds.by_word("pod"), pod, "spec.containers{web}")
    info = events.EventInfo(events.EventSeverity.WARNING, "BackOff", "é" * 600)
    source = events.EventSource("kubelet", "n1")
    event = events.build(reference, info, source, 1234.5, "abc")
    assert (event.metadata.name, event.metadata.namespace) == ("web-1.abc", "shop")
    assert event.involvedObject.kind == "Pod"
    assert not event.involvedObject.HasField("resourceVersion")
    assert (event.type, event.count, event.source.host) == ("Warning", 1, "n1")
    assert len(event.message.encode()) <= events.MESSAGE_BYTES_MAX
    events.increment_count(event, 2000.9, 3)
    assert (event.count, event.firstTimestamp.seconds, event.lastTimestamp.seconds) == (
        4,
        1234,
        2000,
    )


def test_events_of_cluster_scoped_objects_go_to_the_default_namespace() -> None:
    node = core.Node()
    node.metadata.name = "n" * 253
    reference = events.object_reference(kinds.by_word("node"), node)
    info = events.EventInfo(events.EventSeverity.NORMAL, "NodeReady", "ready")
    event = events.build(reference, info, events.EventSource("node-lifecycle"), 1.0, "abc")
    assert event.metadata.namespace == "default"
    assert names.subdomain(event.metadata.name) == ""


@pytest.mark.parametrize(
    ("written", "total", "expected_rounded_up", "expected_rounded_down"),
    [(3, 10, 3, 3), ("25%", 10, 3, 2), ("0%", 10, 0, 0), ("100%", 7, 7, 7), ("x", 10, 0, 0)],
)
def test_numbers_and_percentages(
    written: int | str, total: int, expected_rounded_up: int, expected_rounded_down: int
) -> None:
    value = meta.IntOrString()
    if isinstance(written, int):
        intorstring.set_number(value, written)
    else:
        intorstring.set_text(value, written)
    assert intorstring.resolve(value, total, round_up=True) == expected_rounded_up
    assert intorstring.resolve(value, total, round_up=False) == expected_rounded_down
    assert intorstring.to_text(value) == str(written)


@given(st.integers(0, 100), st.integers(0, 10**6))
def test_complementary_percentages_add_up_to_the_total(percent: int, total: int) -> None:
    share, rest = meta.IntOrString(), meta.IntOrString()
    intorstring.set_text(share, f"{percent}%")
    intorstring.set_text(rest, f"{100 - percent}%")
    rounded_up = intorstring.resolve(share, total, round_up=True)
    assert rounded_up + intorstring.resolve(rest, total, round_up=False) == total
