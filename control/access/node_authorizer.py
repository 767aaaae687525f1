"""The node authorizer: what a node's agents may read and write.

It combines the roles of Kubernetes' Node authorizer and NodeRestriction admission plugin. A node
can read all Nodes, Services and EndpointSlices (for the proxy), the pods bound to it, and the
objects that those pods reference. It can write only:

- its own Node when it registers, and then its status, its lease and its CSINode
- its pods' status, eviction and final deletion, and the mirror pods of its static pods
- Events that name it as their source
- the finalizer of a VolumeAttachment that marks the volume as mounted on the node
- the annotation of a PersistentVolume that says its directory was created, those about its use, and
  the removal of its finalizer once the data has been erased

A node cannot change its own taints and labels or delete its Node, because that would let it remove
the restrictions that keep pods off it (CVE-2025-5187).

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from holdfast.api.kinds.columns.storage import node_of
from holdfast.api.kinds.table import declarations
from holdfast.api.messages import copy_of
from holdfast.api.objects.pods import mirrors
from holdfast.api.objects.storage import csi_migration, directories, size_limits
from holdfast.api.objects.storage.claims import CLAIMS, NODE_DATA_FINALIZER, VOLUMES, used_by
from holdfast.api.objects.storage.csi import ATTACHMENTS, NODES, ON_NODE
from holdfast.control.access.attributes import AccessAttributes
from holdfast.control.access.references import references_object, token_audiences

LEASES_NAMESPACE = "kube-node-lease"

# A node may set these labels, and those in OWN_LABEL_DOMAINS, when it registers. It may also set
# any label outside GUARDED_LABEL_DOMAINS, as with the NodeRestriction admission plugin.
OWN_LABELS = frozenset(
    {
        "kubernetes.io/arch",
        "kubernetes.io/hostname",
        "kubernetes.io/os",
        "node.kubernetes.io/instance-type",
        "topology.kubernetes.io/region",
        "topology.kubernetes.io/zone",
    }
)
OWN_LABEL_DOMAINS = ("node.kubernetes.io", "kubelet.kubernetes.io")
GUARDED_LABEL_DOMAINS = ("kubernetes.io", "k8s.io", "holdfast.dev")
OWN_SPEC = frozenset({"taints", "unschedulable", "providerID"})
"""The fields of its Node's spec that a node may set when it registers."""

Condition = Callable[[str, AccessAttributes], str | None]
"""A function of (node, request) that returns the reason to deny the request, or None to allow."""


def denial_reason(node: str, request: AccessAttributes) -> str | None:
    """Return the reason why this node may not make the request, or None if it may."""
    rights = _RIGHTS.get((request.resource, request.subresource), {})
    condition = rights.get(request.verb)
    if condition is None:
        return "nodes are not allowed to do this"
    return condition(node, request)


def _allow_always(_node: str, _request: AccessAttributes) -> str | None:
    return None


def _own_node(node: str, request: AccessAttributes) -> str | None:
    return None if request.name == node else f'node "{node}" may change only its own Node'


def _own_new_node(node: str, request: AccessAttributes) -> str | None:
    new = request.new
    if new is None or (new.metadata.name or request.name) != node or request.name not in ("", node):
        return f'node "{node}" may register only its own Node'
    if new.metadata.ownerReferences or new.metadata.finalizers:
        return "a node may not give its Node owners or finalizers"
    guarded = next((key for key in sorted(new.metadata.labels) if not may_label(key)), None)
    if guarded is not None:
        return f'a node may not give itself the label "{guarded}"'
    extra = next((f.name for f, _ in new.spec.ListFields() if f.name not in OWN_SPEC), None)
    return None if extra is None else f"a node may not set spec.{extra} of its Node"


def may_label(key: str) -> bool:
    """Return whether a node may set this label on itself."""
    domain = key.rpartition("/")[0]
    if key in OWN_LABELS or _within(domain, OWN_LABEL_DOMAINS):
        return True
    return not _within(domain, GUARDED_LABEL_DOMAINS)


def _within(domain: str, domains: tuple[str, ...]) -> bool:
    return any(domain == parent or domain.endswith("." + parent) for parent in domains)


def _own_pods(node: str, request: AccessAttributes) -> str | None:
    if request.fields_required.get("spec.nodeName") == node:
        return None
    return f'node "{node}" may list and watch only its own pods: select spec.nodeName={node}'


def _bound_pod(node: str, request: AccessAttributes) -> str | None:
    """Allow the request if the pod exists and is bound to the node."""
    pod = _stored_object(request)
    if pod is not None and pod.spec.nodeName == node:
        return None
    return f'no pod of that name is bound to node "{node}"'


def _own_mirror(node: str, request: AccessAttributes) -> str | None:
    """Allow a mirror of the node's own static pod, if it references no other objects."""
    assert request.view is not None, "checking owners needs the cache"
    pod, node_entry = request.new, request.view.get("nodes", "", node)
    if pod is None or node_entry is None or not mirrors.is_mirror(pod) or pod.spec.nodeName != node:
        return f'node "{node}" may create only mirrors of its own static pods'
    owners = [(owner.kind, owner.name, owner.uid) for owner in pod.metadata.ownerReferences]
    if owners != [("Node", node, node_entry.message.metadata.uid)]:
        return f'a mirror pod must be owned by its Node "{node}"'
    reference = mirrors.first_referenced_resource(pod.spec)
    return f"a mirror pod may not refer to {reference}" if reference else None


def _bound_or_gone_pod(node: str, request: AccessAttributes) -> str | None:
    """Like `_bound_pod`, but allow a write to a missing pod, so that it fails with NotFound."""
    return None if _stored_object(request) is None else _bound_pod(node, request)


def _stored_object(request: AccessAttributes) -> Any:
    if request.old is not None:
        return request.old
    assert request.view is not None, "checking pods needs the cache"
    entry = request.view.get(request.resource, request.namespace, request.name)
    return None if entry is None else entry.message


def _allow_referenced(node: str, request: AccessAttributes) -> str | None:
    """Allow reading an object that a pod bound to the node references.

    A list or watch must select that single object by name.
    """
    assert request.view is not None, "checking references needs the cache"
    name = request.name or request.fields_required.get("metadata.name", "")
    if name and request.namespace:
        for entry in request.view.by_index("pods", "spec.nodeName", node):
            pod = entry.message
            if pod.metadata.namespace == request.namespace and references_object(
                pod, request.resource, name
            ):
                return None
            if request.resource == "secrets" and _is_for_volume(
                pod, request.namespace, name, request
            ):
                return None
    return f'no pod bound to node "{node}" refers to it'


def _is_for_volume(pod: Any, namespace: str, name: str, request: AccessAttributes) -> bool:
    """Return whether a CSI volume that the pod claims needs this Secret for staging or mounting."""
    assert request.view is not None
    for claim in used_by(pod):
        entry = request.view.get(CLAIMS, pod.metadata.namespace, claim)
        volume = entry and request.view.get(VOLUMES, "", entry.message.spec.volumeName)
        source = (
            csi_migration.volume(volume.message).spec.persistentVolumeSource.csi if volume else None
        )
        if source is not None and any(
            (secret_ref.namespace, secret_ref.name) == (namespace, name)
            for secret_ref in (source.nodeStageSecretRef, source.nodePublishSecretRef)
        ):
            return True
    return False


def _allow_volume_read(node: str, request: AccessAttributes) -> str | None:
    """Allow reading a volume whose data is on the node, or that a pod bound to the node claims."""
    assert request.view is not None, "checking references needs the cache"
    if request.fields_required.get("spec.nodeName") == node:
        return None
    entry = request.view.get(request.resource, "", request.name) if request.name else None
    if entry is not None:
        if node_of(entry.message) == node:
            return None
        claim = entry.message.spec.claimRef
        claim_request = AccessAttributes(
            "get", CLAIMS, claim.namespace, claim.name, view=request.view
        )
        if _allow_referenced(node, claim_request) is None:
            return None
    return f'node "{node}" may read only the volumes of its own pods'


def _own_data(node: str, request: AccessAttributes) -> str | None:
    """Allow only a few updates of a PersistentVolume whose data is in a directory on the node.

    The node may annotate that it has created the directory, whether it enforces the size, when
    the volume was used and which writes it has lost. Once the volume is being deleted, the node may
    also remove the finalizer that waits for the data to be erased.
    """
    old, new = request.old, request.new
    if old is None:
        return None
    if new is not None and node_of(old) == node:
        submitted, with_annotation, without_finalizer = type(old)(), type(old)(), type(old)()
        for copy, message in ((submitted, new), (with_annotation, old), (without_finalizer, old)):
            copy.CopyFrom(message)
            copy.metadata.ClearField("resourceVersion")
        size_limit = submitted.metadata.annotations.get(size_limits.ANNOTATION)
        if size_limit in tuple(size_limits.SizeLimitState):
            with_size_limit = type(old)()
            with_size_limit.CopyFrom(with_annotation)
            with_size_limit.metadata.annotations[size_limits.ANNOTATION] = size_limit
            if submitted == with_size_limit:
                return None
        if _reports_use(with_annotation, submitted):
            return None
        with_annotation.metadata.annotations[directories.ANNOTATION] = (
            directories.DirectoryState.CREATED
        )
        without_finalizer.metadata.finalizers[:] = [
            f for f in old.metadata.finalizers if f != NODE_DATA_FINALIZER
        ]
        if submitted == with_annotation or (
            submitted == without_finalizer and old.metadata.HasField("deletionTimestamp")
        ):
            return None
    return (
        f'node "{node}" may only report that it created the directories of its own volumes, or '
        "removed the data of its own deleted volumes"
    )


def _reports_use(old: Any, new: Any) -> bool:
    """Return whether an update only sets a volume's time of use, and perhaps its lost period."""
    if not (used_at := directories.used_at(new)):
        return False
    expected = copy_of(old)
    expected.metadata.annotations[directories.USED_AT] = str(used_at)
    if period := directories.lost_period(new):
        expected.metadata.annotations[directories.REWOUND] = f"{period[0]},{period[1]}"
    return bool(new == expected)


def _own_pods_token(node: str, request: AccessAttributes) -> str | None:
    """Allow a token that is bound to a pod on this node that runs as the service account.

    The audiences must be ones that the pod's volumes request, or the default.
    """
    assert request.view is not None, "checking tokens needs the cache"
    if request.new is None:
        return "the decision depends on the TokenRequest"
    spec = request.new.spec
    bound = spec.boundObjectRef
    entry = request.view.get("pods", request.namespace, bound.name) if bound.kind == "Pod" else None
    pod = None if entry is None else entry.message
    if (
        pod is None
        or pod.spec.nodeName != node
        or pod.metadata.uid != bound.uID
        or not references_object(pod, "serviceaccounts", request.name)
    ):
        return f'node "{node}" may request tokens only for the service accounts of pods bound to it'
    unrequested = sorted(set(spec.audiences) - set(token_audiences(pod)))
    return (
        f'the pod does not request a token for the audience "{unrequested[0]}"'
        if unrequested
        else None
    )


def _own_csi_node(node: str, request: AccessAttributes) -> str | None:
    """Allow access only to the node's own CSINode."""
    new = request.new
    if request.name not in ("", node) or (new is not None and new.metadata.name not in ("", node)):
        return f'node "{node}" may access only its own CSINode'
    return None


def _own_attachments(node: str, request: AccessAttributes) -> str | None:
    if request.fields_required.get("spec.nodeName") == node:
        return None
    return f'node "{node}" may list and watch only its own attachments: select spec.nodeName={node}'


def _allow_mount_finalizer(node: str, request: AccessAttributes) -> str | None:
    """Allow only adding or removing the finalizer that marks an attached volume as mounted."""
    old, new = request.old, request.new
    if old is None:
        return None
    if new is not None and old.spec.nodeName == node:
        copies = [type(old)(), type(old)()]
        for copy, message in zip(copies, (old, new), strict=True):
            copy.CopyFrom(message)
            copy.metadata.ClearField("resourceVersion")
            copy.metadata.finalizers[:] = [f for f in copy.metadata.finalizers if f != ON_NODE]
        if copies[0] == copies[1]:
            return None
    return f'node "{node}" may only report which of its own attached volumes it has mounted'


def _own_event(node: str, request: AccessAttributes) -> str | None:
    for event in (request.old, request.new):
        if event is not None and event.source.host != node:
            return f'node "{node}" may report events only with itself as source.host'
    return None if request.new is not None else "the event is missing"


def _own_lease(node: str, request: AccessAttributes) -> str | None:
    names, namespaces = {request.name}, {request.namespace}
    if request.new is not None:
        names.add(request.new.metadata.name)
        namespaces.add(request.new.metadata.namespace)
    if names - {""} == {node} and namespaces - {""} == {LEASES_NAMESPACE}:
        return None
    return f'node "{node}" may hold only the lease "{node}" in {LEASES_NAMESPACE}'


_REFERENCED: dict[str, Condition] = {
    "get": _allow_referenced,
    "list": _allow_referenced,
    "watch": _allow_referenced,
}

_CONDITIONAL_RIGHTS: dict[tuple[str, str], dict[str, Condition]] = {
    ("nodes", ""): {"create": _own_new_node},
    ("nodes", "status"): {"get": _allow_always, "update": _own_node, "patch": _own_node},
    ("pods", ""): {
        "get": _bound_pod,
        "list": _own_pods,
        "watch": _own_pods,
        "create": _own_mirror,
        "delete": _bound_or_gone_pod,
    },
    ("pods", "status"): {
        "get": _bound_pod,
        "update": _bound_or_gone_pod,
        "patch": _bound_or_gone_pod,
    },
    ("configmaps", ""): _REFERENCED,
    ("secrets", ""): _REFERENCED,
    ("serviceaccounts", ""): _REFERENCED,
    ("serviceaccounts", "token"): {"create": _own_pods_token},
    (CLAIMS, ""): {"get": _allow_referenced},
    (VOLUMES, ""): {
        "get": _allow_volume_read,
        "list": _allow_volume_read,
        "watch": _allow_volume_read,
        "update": _own_data,
    },
    # NODES is the resource of CSINodes, not that of Nodes.
    (NODES, ""): dict.fromkeys(("get", "create", "update"), _own_csi_node),
    (ATTACHMENTS, ""): {
        "list": _own_attachments,
        "watch": _own_attachments,
        "update": _allow_mount_finalizer,
    },
    ("pods", "eviction"): {"create": _bound_or_gone_pod},
    ("events", ""): {"create": _own_event, "update": _own_event, "patch": _own_event},
    ("leases.coordination.k8s.io", ""): {
        "get": _own_lease,
        "create": _own_lease,
        "update": _own_lease,
        "patch": _own_lease,
    },
}
"""The rights that depend on the node or on the object, by resource, subresource and verb."""

_RIGHTS = _CONDITIONAL_RIGHTS | {
    (kind.resource, ""): dict.fromkeys(kind.node_verbs, _allow_always)
    | _CONDITIONAL_RIGHTS.get((kind.resource, ""), {})
    for kind in declarations()
    if kind.node_verbs
}
"""The conditional rights, and the unconditional ones that kinds declare in `node_verbs`."""
