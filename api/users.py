"""The users that `holdfast user` and the dashboard add: service accounts with role bindings."""

from __future__ import annotations

import hashlib
import re
from typing import TYPE_CHECKING

from holdfast.api.client.events import Write, WriteVerb
from holdfast.api.rbac.v1.rbac_pb2 import ClusterRoleBinding, RoleBinding
from holdfast.api.recovery_steps import shell_line

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Namespace

HOME = "kube-system"
"""The accounts' namespace. Whoever may edit it can act as them."""
LABEL = "holdfast.dev/user"
ACCOUNT = "ServiceAccount"
BINDINGS = "rolebindings.rbac.authorization.k8s.io"
CLUSTER_BINDINGS = f"cluster{BINDINGS}"
ENFORCE = "pod-security.kubernetes.io/enforce"
POD_ROLES = ("edit", "admin", "cluster-admin")
"""The default roles that can create pods."""


def binding_name(subject: tuple[str, str, str], role: str) -> str:
    """Return the name of the binding of a role to a subject's kind, namespace and name."""
    words = re.findall(r"[a-z0-9]+", f"{subject[2][:60]} {role[:60]}".lower())
    return "-".join((*words, hashlib.sha256(repr((*subject, role)).encode()).hexdigest()[:6]))


def grant(subject: tuple[str, str, str], role: str, scope: str) -> Write:
    """Return the write that binds a ClusterRole in a namespace, or for "" in the whole cluster."""
    kind, namespace, name = subject
    binding = RoleBinding() if scope else ClusterRoleBinding()
    binding.metadata.name = binding_name(subject, role)
    binding.roleRef.kind, binding.roleRef.name = "ClusterRole", role
    binding.subjects.add(kind=kind, namespace=namespace or None, name=name)
    return Write(WriteVerb.CREATE, BINDINGS if scope else CLUSTER_BINDINGS, binding, scope)


def root_access(who: str, namespace: Namespace) -> tuple[str, str] | None:
    """Return how users who create pods can become root, and the command that ends it, or None."""
    name = namespace.metadata.name
    if namespace.metadata.labels.get(ENFORCE) in ("baseline", "restricted"):
        return None
    danger = f'{who} can become root on any node, with a hostPath or privileged pod in "{name}"'
    return danger, shell_line(
        "holdfast", "label", "namespace", name, f"{ENFORCE}=baseline", "--overwrite"
    )
