"""Tests for mirror pods: a node may create only its own, and gains no permissions through them."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from holdfast.api.authentication.v1 import authentication_pb2 as authentication
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.identity import for_node
from holdfast.api.objects.pods import mirrors
from holdfast.control.access import decide
from tests.support.fake_cache import FakeCache

NODE = core.Node()
NODE.metadata.name, NODE.metadata.uid = "n1", "uid-n1"


def _mirror() -> core.Pod:
    static = core.Pod()
    static.metadata.name, static.metadata.namespace, static.metadata.uid = "web-n1", "default", "u"
    static.spec.nodeName = "n1"
    static.spec.containers.add(name="main")
    return mirrors.build_mirror_pod(static, NODE)


def _denial_reason(pod: core.Pod) -> str:
    """Return why the node n1 may not create `pod`, or "" if it may."""
    world = FakeCache()
    world.add("nodes", NODE)
    decision = decide(for_node("n1"), "create", "pods", new=pod, namespace="default", view=world)
    return "" if decision.allowed else decision.reason


def test_node_may_create_its_own_mirror_pods() -> None:
    assert not _denial_reason(_mirror())


@pytest.mark.parametrize(
    ("change", "why"),
    [
        (lambda pod: pod.metadata.ClearField("annotations"), "only mirrors of its own static pods"),
        (lambda pod: setattr(pod.spec, "nodeName", "n2"), "only mirrors of its own static pods"),
        (lambda pod: pod.metadata.ClearField("ownerReferences"), 'must be owned by its Node "n1"'),
        (
            lambda pod: setattr(pod.metadata.ownerReferences[0], "uid", "of-another"),
            'must be owned by its Node "n1"',
        ),
        (lambda pod: setattr(pod.spec, "serviceAccountName", "till"), "refer to serviceaccounts"),
        (lambda pod: pod.spec.imagePullSecrets.add(name="pull"), "refer to secrets"),
    ],
)
def test_node_may_not_create_other_pods(change: Callable[[core.Pod], object], why: str) -> None:
    pod = _mirror()
    change(pod)
    assert why in _denial_reason(pod)


def test_a_mirror_pod_grants_its_node_no_token_or_secret() -> None:
    world, pod = FakeCache(), _mirror()
    pod.metadata.uid = "uid-of-mirror"
    pod.spec.imagePullSecrets.add(name="pull")  # Even if a stored mirror pod refers to a Secret.
    world.add("pods", pod)
    request = authentication.TokenRequest()
    bound = request.spec.boundObjectRef
    bound.kind, bound.name, bound.uID = "Pod", "web-n1", "uid-of-mirror"
    token_details = {"name": "default", "subresource": "token", "new": request}
    for verb, resource, details in (
        ("create", "serviceaccounts", token_details),
        ("get", "secrets", {"name": "pull"}),
    ):
        attributes = {"namespace": "default", "view": world, **details}
        assert not decide(for_node("n1"), verb, resource, **attributes).allowed
