"""Decide which nodes pull an image ahead of its pods, and with which Secrets.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import ApiError, Reason
from holdfast.api.objects import affinity, readiness, taints
from holdfast.system.text import phrases
from holdfast.system.text.redaction import redact_credentials

if TYPE_CHECKING:
    from holdfast.api.rpc.v1.image_pulls_pb2 import ImagePullRequest
    from holdfast.control.controllers.reconcile import ClusterView

NODES_MAX = 32
"""The most nodes that pull one image ahead of its pods."""
SECRETS_BYTES_MAX = 256 << 10
_MESSAGE_BYTES_MAX = 600
_PULL_SECRET_TYPES = ("kubernetes.io/dockerconfigjson", "kubernetes.io/dockercfg")


def choose_nodes(view: ClusterView, pod: core.Pod) -> list[str]:
    """Return the ready nodes that have pods of the same namespace, or else one that suits a pod."""
    used = {entry.message.spec.nodeName for entry in view.list("pods", pod.metadata.namespace)}
    nodes = [
        node
        for node in (entry.message for entry in view.list("nodes"))
        if readiness.node_ready(node)
        if affinity.matches_node(pod.spec, node.metadata.labels, node.metadata.name)
    ]
    own = [node.metadata.name for node in nodes if node.metadata.name in used]
    free = (
        node.metadata.name
        for node in nodes
        if not node.spec.unschedulable
        if not taints.find_untolerated(node.spec.taints, pod.spec.tolerations)
    )
    return sorted(own)[:NODES_MAX] or sorted(free)[:1]


def add_secrets(view: ClusterView, pod: core.Pod, request: ImagePullRequest) -> None:
    """Give a request the pull Secrets of an admitted pod. Raises ApiError."""
    for reference in pod.spec.imagePullSecrets:
        entry = view.get("secrets", request.namespace, reference.name)
        if entry is not None and entry.message.type in _PULL_SECRET_TYPES:
            secret = core.Secret(type=entry.message.type, data=entry.message.data)
            secret.metadata.name, secret.metadata.uid = reference.name, entry.message.metadata.uid
            request.secrets.append(secret.SerializeToString(deterministic=True))
    if request.ByteSize() > SECRETS_BYTES_MAX:
        raise ApiError(Reason.TOO_LARGE, f"its pull Secrets exceed {SECRETS_BYTES_MAX} bytes")


def failure_on(node: str, error: ApiError) -> str:
    """Return what a user may read about a node's failed pull."""
    reason = phrases.truncate(redact_credentials(error.message), _MESSAGE_BYTES_MAX)
    return f'on node "{node}": {reason}'
