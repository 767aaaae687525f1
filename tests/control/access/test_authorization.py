"""Tests for authorization decisions, chiefly the node authorizer.

Tables cover what a node may and may not do, and that denials use Kubernetes' wording. A property
test checks that a node can change only its own objects (promise I9 in docs/ARCHITECTURE.md).
"""

from __future__ import annotations

from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from holdfast.api.authentication.v1 import authentication_pb2 as authentication
from holdfast.api.coordination.v1 import coordination_pb2 as coordination
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.identity import Identity, for_controller, for_node
from holdfast.api.objects.storage.claims import NODE_DATA_FINALIZER
from holdfast.control.access import decide
from holdfast.control.access.node_authorizer import LEASES_NAMESPACE
from tests.support.fake_cache import FakeCache

VERBS = ["get", "list", "watch", "create", "update", "patch", "delete", "deletecollection"]
READS = {"get", "list", "watch"}


def _pod(name: str, node: str, namespace: str = "default") -> core.Pod:
    """Return a pod on `node` that refers to Secrets, ConfigMaps and a claim in many ways."""
    pod = core.Pod()
    pod.metadata.name, pod.metadata.namespace, pod.metadata.uid = name, namespace, f"uid-{name}"
    pod.spec.nodeName = node
    pod.spec.serviceAccountName = f"account-of-{name}"
    container = pod.spec.containers.add(name="main")
    variable = container.env.add(name="A")
    variable.valueFrom.secretKeyRef.localObjectReference.name = f"key-of-{name}"
    container.envFrom.add().configMapRef.localObjectReference.name = f"env-of-{name}"
    pod.spec.volumes.add(name="v").volumeSource.secret.secretName = f"volume-of-{name}"
    sources = pod.spec.volumes.add(name="p").volumeSource.projected.sources
    sources.add().configMap.localObjectReference.name = f"projected-of-{name}"
    sources.add().serviceAccountToken.audience = f"vault-of-{name}"
    pod.spec.imagePullSecrets.add(name=f"pull-of-{name}")
    csi_source = pod.spec.volumes.add(name="d").volumeSource.csi
    csi_source.driver, csi_source.nodePublishSecretRef.name = "notes.test", f"driver-of-{name}"
    claim = pod.spec.volumes.add(name="c").volumeSource.persistentVolumeClaim
    claim.claimName = f"claim-of-{name}"
    first = pod.spec.initContainers.add(name="first")
    first.envFrom.add().secretRef.localObjectReference.name = f"init-of-{name}"
    return pod


def _node(name: str) -> core.Node:
    node = core.Node()
    node.metadata.name = name
    return node


def _volume(node: str, *finalizers: str, deleted: bool = True) -> core.PersistentVolume:
    """Return a node-local volume that is bound to the claim of the pod on that node."""
    volume = core.PersistentVolume()
    volume.metadata.name = f"volume-on-{node}"
    volume.metadata.finalizers.extend(finalizers)
    if deleted:
        volume.metadata.deletionTimestamp.seconds = 1
    term = volume.spec.nodeAffinity.required.nodeSelectorTerms.add()
    term.matchFields.add(key="metadata.name", operator="In", values=[node])
    volume.spec.claimRef.namespace = "default"
    volume.spec.claimRef.name = f"claim-of-pod-{node}"
    return volume


def _volume_with_directory(node: str, state: str) -> core.PersistentVolume:
    """Return the node's local volume, annotated with the state of its data directory."""
    volume = _volume(node, deleted=False)
    volume.metadata.annotations["holdfast.dev/directory"] = state
    return volume


@pytest.fixture(scope="module")
def world() -> FakeCache:
    """Return a fake cache with the nodes n1 and n2, a pod and volume on each, and a pending pod."""
    world = FakeCache()
    for node in ("n1", "n2"):
        world.add("nodes", _node(node))
        world.add("pods", _pod(f"pod-{node}", node))
        world.add("persistentvolumes", _volume(node))
    world.add("pods", _pod("pending", ""))
    return world


ADMIN = Identity("jane", ("system:masters",))
N1 = for_node("n1")


def _may(identity: Identity, verb: str, resource: str, **details: Any) -> bool:
    return decide(identity, verb, resource, **details).allowed


@pytest.mark.parametrize("verb", VERBS)
def test_administrators_and_controllers_are_allowed_everything(verb: str) -> None:
    assert _may(ADMIN, verb, "secrets", namespace="kube-system")
    assert _may(for_controller("replicaset"), verb, "pods")


@pytest.mark.parametrize(
    "identity",
    [Identity("joe"), Identity("system:node:n1"), Identity("n1", ("system:nodes",))],
)
def test_other_identities_are_denied(identity: Identity, world: FakeCache) -> None:
    for verb in VERBS:
        for resource in ("pods", "nodes", "namespaces"):
            assert not _may(identity, verb, resource, name="n1", view=world)


@pytest.mark.parametrize(
    ("verb", "resource", "details"),
    [
        ("get", "nodes", {"name": "n2"}),
        ("watch", "nodes", {}),
        ("watch", "services", {}),
        ("list", "endpointslices.discovery.k8s.io", {}),
        ("list", "namespaces", {}),
        ("create", "nodes", {"new": _node("n1")}),
        ("patch", "nodes", {"name": "n1", "subresource": "status"}),
        ("watch", "pods", {"fields_required": {"spec.nodeName": "n1"}}),
        ("get", "pods", {"namespace": "default", "name": "pod-n1"}),
        ("update", "pods", {"namespace": "default", "name": "pod-n1", "subresource": "status"}),
        ("delete", "pods", {"namespace": "default", "name": "pod-n1"}),
        ("delete", "pods", {"namespace": "default", "name": "gone"}),
        ("get", "secrets", {"namespace": "default", "name": "key-of-pod-n1"}),
        ("get", "secrets", {"namespace": "default", "name": "volume-of-pod-n1"}),
        ("get", "secrets", {"namespace": "default", "name": "init-of-pod-n1"}),
        ("get", "secrets", {"namespace": "default", "name": "pull-of-pod-n1"}),
        ("get", "secrets", {"namespace": "default", "name": "driver-of-pod-n1"}),
        ("get", "configmaps", {"namespace": "default", "name": "env-of-pod-n1"}),
        ("get", "configmaps", {"namespace": "default", "name": "projected-of-pod-n1"}),
        ("get", "serviceaccounts", {"namespace": "default", "name": "account-of-pod-n1"}),
        ("get", "persistentvolumeclaims", {"namespace": "default", "name": "claim-of-pod-n1"}),
        ("get", "persistentvolumes", {"name": "volume-on-n1"}),
        ("watch", "persistentvolumes", {"fields_required": {"spec.nodeName": "n1"}}),
        (
            "update",
            "persistentvolumes",
            {
                "name": "volume-on-n1",
                "old": _volume("n1", NODE_DATA_FINALIZER),
                "new": _volume("n1"),
            },
        ),
        (
            "update",
            "persistentvolumes",
            {
                "old": _volume_with_directory("n1", "Pending"),
                "new": _volume_with_directory("n1", "Created"),
            },
        ),
        (
            "watch",
            "secrets",
            {"namespace": "default", "fields_required": {"metadata.name": "key-of-pod-n1"}},
        ),
        ("update", "leases.coordination.k8s.io", {"namespace": LEASES_NAMESPACE, "name": "n1"}),
        ("create", "events", {"new": core.Event(source=core.EventSource(host="n1"))}),
    ],
)
def test_allowed_node_requests(
    world: FakeCache, verb: str, resource: str, details: dict[str, Any]
) -> None:
    decision = decide(N1, verb, resource, view=world, **details)
    assert decision.allowed, decision.reason


def _node_with_labels(**labels: str) -> core.Node:
    """Return the node n1 with these labels. "__" in a key stands for "/"."""
    node = _node("n1")
    node.metadata.labels.update({key.replace("__", "/"): value for key, value in labels.items()})
    return node


def _node_with_owner() -> core.Node:
    """Return the node n1 with an owner reference."""
    node = _node("n1")
    node.metadata.ownerReferences.add(kind="ConfigMap", name="mine")
    return node


def _node_with_cidr() -> core.Node:
    """Return the node n1 with a pod CIDR."""
    node = _node("n1")
    node.spec.podCIDR = "10.244.7.0/24"
    return node


@pytest.mark.parametrize(
    ("verb", "resource", "details", "why"),
    [
        ("create", "nodes", {"new": _node("n2")}, "only its own Node"),
        ("create", "nodes", {"new": None}, "only its own Node"),
        ("create", "nodes", {"new": _node("n1"), "name": "n2"}, "only its own Node"),
        ("create", "nodes", {"new": _node_with_owner()}, "owners or finalizers"),
        ("create", "nodes", {"new": _node_with_cidr()}, "spec.podCIDR"),
        (
            "create",
            "nodes",
            {"new": _node_with_labels(**{"node-role.kubernetes.io__control-plane": ""})},
            'the label "node-role.kubernetes.io/control-plane"',
        ),
        (
            "create",
            "nodes",
            {"new": _node_with_labels(**{"pci.node-restriction.kubernetes.io__x": ""})},
            "the label",
        ),
        ("update", "nodes", {"name": "n1"}, "nodes are not allowed"),
        ("delete", "nodes", {"name": "n1"}, "nodes are not allowed"),
        ("update", "nodes", {"name": "n2", "subresource": "status"}, "only its own Node"),
        ("list", "pods", {}, "select spec.nodeName=n1"),
        ("watch", "pods", {"fields_required": {"spec.nodeName": "n2"}}, "select spec.nodeName=n1"),
        ("get", "pods", {"namespace": "default", "name": "pod-n2"}, 'bound to node "n1"'),
        ("get", "pods", {"namespace": "default", "name": "pending"}, 'bound to node "n1"'),
        ("delete", "pods", {"namespace": "default", "name": "pod-n2"}, 'bound to node "n1"'),
        ("update", "pods", {"namespace": "default", "name": "pod-n1"}, "nodes are not allowed"),
        (
            "create",
            "pods",
            {"namespace": "default", "name": "pod-n1", "subresource": "exec"},
            "nodes are not allowed",
        ),
        ("get", "secrets", {"namespace": "default", "name": "key-of-pod-n2"}, "refers to it"),
        ("get", "secrets", {"namespace": "default", "name": "pull-of-pod-n2"}, "refers to it"),
        ("get", "persistentvolumes", {"name": "volume-on-n2"}, "of its own pods"),
        ("list", "persistentvolumes", {}, "of its own pods"),
        (
            "update",
            "persistentvolumes",
            {
                "old": _volume_with_directory("n2", "Pending"),
                "new": _volume_with_directory("n2", "Created"),
            },
            "the directories of its own volumes",
        ),
        (
            "update",
            "persistentvolumes",
            {
                "old": _volume_with_directory("n1", "Created"),
                "new": _volume_with_directory("n1", "Pending"),
            },
            "the directories of its own volumes",
        ),
        (
            "update",
            "persistentvolumes",
            {"old": _volume("n2", NODE_DATA_FINALIZER), "new": _volume("n2")},
            "its own deleted volumes",
        ),
        (
            "update",
            "persistentvolumes",
            {"old": _volume("n1", NODE_DATA_FINALIZER, "other"), "new": _volume("n1")},
            "its own deleted volumes",
        ),
        (
            "update",
            "persistentvolumes",
            {
                "old": _volume("n1", NODE_DATA_FINALIZER, deleted=False),
                "new": _volume("n1", deleted=False),
            },
            "its own deleted volumes",
        ),
        ("get", "secrets", {"namespace": "other", "name": "key-of-pod-n1"}, "refers to it"),
        ("get", "configmaps", {"namespace": "default", "name": "key-of-pod-n1"}, "refers to it"),
        ("list", "secrets", {"namespace": "default"}, "refers to it"),
        ("get", "leases.coordination.k8s.io", {"namespace": "default", "name": "n1"}, "lease"),
        (
            "create",
            "events",
            {"new": core.Event(source=core.EventSource(host="n2"))},
            "itself as source.host",
        ),
        ("create", "events", {}, "the event is missing"),
        ("create", "deployments.apps", {"namespace": "default"}, "nodes are not allowed"),
        ("create", "~tokens", {}, "nodes are not allowed"),
    ],
)
def test_denied_node_requests(
    world: FakeCache, verb: str, resource: str, details: dict[str, Any], why: str
) -> None:
    decision = decide(N1, verb, resource, view=world, **details)
    assert not decision.allowed
    assert why in decision.reason


def test_a_node_may_register_with_unrestricted_labels_and_taints(world: FakeCache) -> None:
    node = _node_with_labels(
        **{"kubernetes.io__hostname": "n1", "disk": "ssd", "example.com__x": "1"}
    )
    node.spec.taints.add(key="dedicated", effect="NoSchedule")
    decision = decide(N1, "create", "nodes", new=node, view=world)
    assert decision.allowed, decision.reason


def test_denial_uses_kubernetes_wording_and_gives_the_reason(world: FakeCache) -> None:
    decision = decide(N1, "list", "pods", view=world)
    assert decision.reason == (
        'pods is forbidden: User "system:node:n1" cannot list resource "pods" in API group "" '
        'at the cluster scope: node "n1" may list and watch only its own pods: '
        "select spec.nodeName=n1"
    )
    decision = decide(
        Identity("joe"), "get", "deployments.apps", namespace="d", name="web", view=world
    )
    assert decision.reason == (
        'deployments.apps "web" is forbidden: User "joe" cannot get resource "deployments" in '
        'API group "apps" in the namespace "d"'
    )


NODES = st.sampled_from(["n1", "n2"])
NAMES = st.sampled_from(["n1", "n2", "pod-n1", "pod-n2", "pending", "gone", ""])
RESOURCES = st.sampled_from(
    [
        "pods",
        "nodes",
        "events",
        "secrets",
        "configmaps",
        "services",
        "namespaces",
        "leases.coordination.k8s.io",
        "deployments.apps",
        "endpointslices.discovery.k8s.io",
        "clusterrolebindings.rbac.authorization.k8s.io",
    ]
)


def _request_object(resource: str, name: str, host: str) -> Any:
    """Return an object that a node might send. `host` is the node that a pod or Event names."""
    if resource == "events":
        return core.Event(source=core.EventSource(host=host))
    kind = {"pods": core.Pod, "nodes": core.Node}.get(resource, coordination.Lease)
    message = kind()
    message.metadata.name = name
    if resource == "pods":
        message.spec.nodeName = host
    return message


@given(
    verb=st.sampled_from(VERBS),
    resource=RESOURCES,
    subresource=st.sampled_from(["", "status", "binding", "scale", "exec", "log", "finalize"]),
    namespace=st.sampled_from(["", "default", LEASES_NAMESPACE]),
    name=NAMES,
    sent=st.none() | st.tuples(NAMES, NODES),
)
def test_i9_node_changes_only_its_own_objects(
    world: FakeCache,
    verb: str,
    resource: str,
    subresource: str,
    namespace: str,
    name: str,
    sent: tuple[str, str] | None,
) -> None:
    sent_name = sent[0] if sent else ""
    new = _request_object(resource, *sent) if sent else None
    details: dict[str, Any] = {"namespace": namespace, "name": name, "subresource": subresource}
    if verb in READS or not _may(N1, verb, resource, new=new, view=world, **details):
        return
    if resource == "nodes":
        assert (verb, subresource) in {("create", ""), ("update", "status"), ("patch", "status")}
        assert name == "n1" or (verb == "create" and {name, sent_name} - {""} == {"n1"})
    elif resource == "pods":
        stored = world.get("pods", namespace, name)
        assert stored is None or stored.message.spec.nodeName == "n1"
        assert subresource == "status" or (verb == "delete" and subresource == "")
    elif resource == "events":
        assert new is not None
        assert new.source.host == "n1"
    else:
        assert resource == "leases.coordination.k8s.io"
        assert namespace == LEASES_NAMESPACE
        assert {name, sent_name} - {""} == {"n1"}


PODS = st.sampled_from(["pod-n1", "pod-n2", "pending", "gone"])


@given(
    verb=st.sampled_from(["create", "get", "update"]),
    account=st.tuples(
        st.sampled_from(["default", "other"]),
        PODS.map("account-of-{}".format) | st.just("default"),
    ),
    kind=st.sampled_from(["Pod", "Node", "Secret", ""]),
    pod=PODS,
    uid=PODS.map("uid-{}".format) | st.just(""),
    audience=st.just("") | PODS.map("vault-of-{}".format),
)
def test_a_node_gets_tokens_only_for_pods_bound_to_it(
    world: FakeCache, verb: str, account: tuple[str, str], kind: str,
    pod: str, uid: str, audience: str,
) -> None:  # fmt: skip
    request = authentication.TokenRequest()
    bound = request.spec.boundObjectRef
    bound.kind, bound.name, bound.uID = kind, pod, uid
    request.spec.audiences.extend([audience] if audience else [])
    namespace, name = account
    details = {"namespace": namespace, "name": name, "subresource": "token", "new": request}
    is_own = (verb, namespace, name, kind, pod, uid) == (
        *("create", "default", "account-of-pod-n1", "Pod", "pod-n1", "uid-pod-n1"),
    )
    expected = is_own and audience in ("", "vault-of-pod-n1")
    assert _may(N1, verb, "serviceaccounts", view=world, **details) == expected


def test_a_node_gets_the_token_of_its_pod(world: FakeCache) -> None:
    request = authentication.TokenRequest()
    bound = request.spec.boundObjectRef
    bound.kind, bound.name, bound.uID = "Pod", "pod-n1", "uid-pod-n1"
    details = {"namespace": "default", "name": "account-of-pod-n1", "subresource": "token"}
    assert _may(N1, "create", "serviceaccounts", view=world, new=request, **details)
    assert not _may(for_node("n2"), "create", "serviceaccounts", view=world, new=request, **details)
