"""The subjects of role bindings, and the writes that give them roles.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Iterable
from typing import TYPE_CHECKING, NamedTuple, TypeAlias

from holdfast.api.identity import for_service_account
from holdfast.api.objects.rbac_subjects import BINDINGS, CLUSTER_BINDINGS
from holdfast.api.rbac.v1.rbac_pb2 import ClusterRoleBinding, RoleBinding, Subject
from holdfast.api.users import LABEL

if TYPE_CHECKING:
    from holdfast.api.client.events import Write
    from holdfast.api.core.v1.core_pb2 import ServiceAccount

USER, GROUP, ACCOUNT = SUBJECT_KINDS = ("User", "Group", "ServiceAccount")

Binding: TypeAlias = RoleBinding | ClusterRoleBinding


class SubjectKey(NamedTuple):
    """A user, group or service account."""

    kind: str
    namespace: str
    """Empty unless it is a service account."""
    name: str

    @classmethod
    def of(cls, subject: Subject, binding_namespace: str) -> SubjectKey:
        """Return the key of a binding's subject."""
        namespace = (subject.namespace or binding_namespace) if subject.kind == ACCOUNT else ""
        return cls(subject.kind, namespace, subject.name)

    @property
    def user(self) -> str:
        """The name under which it makes requests, or "" for a group."""
        if self.kind == ACCOUNT:
            return for_service_account(self.namespace, self.name).name
        return self.name if self.kind == USER else ""

    def is_same(self, other: SubjectKey) -> bool:
        """Return whether both mean one subject. A binding can name a service account as a user."""
        return self.user == other.user if self.user else self == other

    def is_in(self, binding: Binding) -> bool:
        """Return whether a binding names this subject."""
        return any(map(self.is_same, subjects_of(binding)))


def subjects_of(binding: Binding) -> list[SubjectKey]:
    """Return the subjects of a binding, in order."""
    return [SubjectKey.of(subject, binding.metadata.namespace) for subject in binding.subjects]


def resource_of(scope: str) -> str:
    """Return the resource of the bindings in a namespace, or for "" in the whole cluster."""
    return BINDINGS if scope else CLUSTER_BINDINGS


def binding_name(subject: SubjectKey, role: str) -> str:
    """Return the name of the binding of a role to a subject."""
    words = re.findall(r"[a-z0-9]+", f"{subject.name[:60]} {role[:60]}".lower())
    return "-".join((*words, hashlib.sha256(repr((*subject, role)).encode()).hexdigest()[:6]))


def grant(subject: SubjectKey, role: str, scope: str) -> Write:
    """Return the write that binds a ClusterRole in a namespace, or for "" in the whole cluster."""
    from holdfast.api.client.events import Write, WriteVerb

    binding = RoleBinding() if scope else ClusterRoleBinding()
    binding.metadata.name = binding_name(subject, role)
    binding.roleRef.kind, binding.roleRef.name = "ClusterRole", role
    binding.subjects.add(kind=subject.kind, namespace=subject.namespace or None, name=subject.name)
    return Write(WriteVerb.CREATE, resource_of(scope), binding, scope)


def is_user(subject: SubjectKey, account: ServiceAccount | None, own: Iterable[Binding]) -> bool:
    """Return whether a service account is or was a user, and not that of a program.

    An account that is gone or has no label is known by the names of its `own` bindings.
    """
    is_labelled = account is not None and LABEL in account.metadata.labels
    return is_labelled or any(
        each.metadata.name == binding_name(subject, each.roleRef.name) for each in own
    )


def describe_roles(bindings: Iterable[Binding]) -> str:
    """Return a list such as "edit in shop, view in all namespaces"."""
    return ", ".join(
        f"{each.roleRef.name} in {each.metadata.namespace or 'all namespaces'}" for each in bindings
    )
