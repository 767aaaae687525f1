"""Decides what keeps a team inside its namespace, and other teams out of it.

Whoever can run a pod is root on its node, unless the namespace enforces a Pod Security level and
nothing in it has more rights already. Other teams' pods stay out only if a NetworkPolicy says so.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cache
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api import selectors
from holdfast.api.advice.recovery_steps import shell_line
from holdfast.api.core.v1.core_pb2 import Pod
from holdfast.api.kinds.table import declarations
from holdfast.api.networking.v1.networking_pb2 import NetworkPolicy
from holdfast.api.objects import baseline_policies, owners, port_grants, readiness
from holdfast.api.objects.network_policy import INGRESS
from holdfast.api.objects.template_namespaces import TEMPLATES_FOR
from holdfast.api.podsecurity.checks import evaluate
from holdfast.api.podsecurity.levels import BASELINE, PREFIX, PRIVILEGED, PodSecurityLevel
from holdfast.api.podsecurity.violations import PodUnderCheck
from holdfast.api.users import HOME
from holdfast.api.users.bindings import Binding, describe_roles, subjects_of
from holdfast.system.text.phrases import join_first

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Namespace
    from holdfast.api.kinds.declaration import BuiltinKind
    from holdfast.api.messages import ApiObject
    from holdfast.api.rbac.v1.rbac_pb2 import ClusterRole

ENFORCE = f"{PREFIX}enforce"
POLICY_NAME = "holdfast-isolation"
NAMES_SHOWN_MAX = 10
_WRITE_VERBS = frozenset(("*", "create", "update", "patch"))


@cache
def template_kinds() -> tuple[BuiltinKind, ...]:
    """Return the built-in kinds that create pods from a template."""
    return tuple(kind for kind in declarations() if kind.pod_template)


def may_write(role: ClusterRole, resources: Iterable[str]) -> bool:
    """Return whether a role may create or change one of these resources, in any API group."""
    wanted = {"*", *resources}
    return any(
        _WRITE_VERBS.intersection(rule.verbs) and wanted.intersection(rule.resources)
        for rule in role.rules
    )


def runs_pods(role: ClusterRole) -> bool:
    """Return whether a role lets its holder run a program in a pod."""
    workloads = (kind.plural for kind in template_kinds())
    return may_write(role, ("pods", "pods/exec", "pods/ephemeralcontainers", *workloads))


class PodSource(NamedTuple):
    """A pod that has not finished, or a template from which pods can still be created."""

    workload: str
    """The object that a user would change, such as "deployment/web"."""
    pod: PodUnderCheck
    is_template: bool


def pod_sources(objects: Mapping[str, Sequence[ApiObject]]) -> list[PodSource]:
    """Return the sources among the pods and `template_kinds` of a namespace, by lowercase kind."""
    by_uid = {each.metadata.uid: (kind, each) for kind in objects for each in objects[kind]}
    templates = {kind.kind.lower(): kind.pod_template for kind in template_kinds()}

    def controller(item: ApiObject) -> tuple[str, ApiObject] | None:
        reference = owners.controller_of(item.metadata)
        return by_uid.get(reference.uid) if reference else None

    sources = []
    for kind, item in by_uid.values():
        parent = controller(item)
        top_kind, top = (parent and (controller(parent[1]) or parent)) or (kind, item)
        name = f"{top_kind}/{top.metadata.name}"
        if isinstance(item, Pod):
            if not readiness.pod_finished(item):
                sources.append(PodSource(name, PodUnderCheck(item.metadata, item.spec), False))
        elif parent is None and (template_of := templates[kind]):  # The others are history.
            template = template_of(item)
            sources.append(PodSource(name, PodUnderCheck(template.metadata, template.spec), True))
    return sources


@dataclass(frozen=True, slots=True)
class TeamNamespace:
    """A namespace in which users run pods, or are about to."""

    namespace: Namespace
    sources: Sequence[PodSource]
    policies: Sequence[NetworkPolicy]
    cluster_bindings: Sequence[Binding]
    """The ClusterRoleBindings whose roles run pods."""

    @property
    def name(self) -> str:
        """The namespace's name."""
        return self.namespace.metadata.name

    @property
    def level(self) -> str:
        """The Pod Security level that it enforces, or "" if nobody has chosen one."""
        return self.namespace.metadata.labels.get(ENFORCE, "")

    @property
    def has_templates(self) -> bool:
        """Whether it is a template namespace, whose policies would apply in other clusters."""
        return TEMPLATES_FOR in self.namespace.metadata.labels

    def ways_to_root(self) -> str:
        """Name what would make its users root even with the level baseline, or return "".

        They could enter such a pod, or use such an account's token. Without a level, templates
        count too, because setting the level would break them.
        """
        found: dict[str, str] = {}
        granted = port_grants.granted(self.namespace)
        for workload, pod, is_template in self.sources:
            violations = evaluate(PodSecurityLevel(BASELINE), pod._replace(granted_ports=granted))
            if violations and not (is_template and self.level):
                found.setdefault(workload, ", ".join(each.reason for each in violations))
        for account, binding in self._bound_accounts():
            found.setdefault(f"serviceaccount/{account}", describe_roles([binding]))
        names = [f"{name} ({reason})" for name, reason in sorted(found.items())]
        return join_first(names, NAMES_SHOWN_MAX)

    def _bound_accounts(self) -> Iterator[tuple[str, Binding]]:
        for binding in self.cluster_bindings:
            for subject in subjects_of(binding):
                if subject.namespace == self.name:
                    yield subject.name, binding

    @property
    def has_default_policy(self) -> bool:
        """Whether a policy restricts the ingress of all its pods, including future ones."""
        return any(not selector.requirements for selector in self._isolating())

    def open_workloads(self) -> str:
        """Name the workloads that no policy protects from other namespaces, or return ""."""
        isolating = self._isolating()
        names = {
            workload
            for workload, pod, _ in self.sources
            if not pod.spec.hostNetwork
            if not any(selector.matches(pod.metadata.labels) for selector in isolating)
        }
        return join_first(sorted(names), NAMES_SHOWN_MAX)

    def _isolating(self) -> list[selectors.LabelSelector]:
        specs = (policy.spec for policy in self.policies)
        return [selectors.from_message(it.podSelector) for it in specs if INGRESS in it.policyTypes]

    def level_command(self, level: str) -> str:
        """Return the command that sets the namespace's level."""
        label = f"{ENFORCE}={level}"
        return shell_line("holdfast", "label", "namespace", self.name, label, "--overwrite")

    def root_remedy(self) -> str:
        """Return what to do about `ways_to_root`."""
        return (
            "change those, or move them to another namespace. To trust its users with root instead,"
            f" run `{self.level_command(PRIVILEGED)}`"
        )

    @property
    def isolate_command(self) -> str:
        """The command that creates the `isolating_policy`."""
        return shell_line("holdfast", "user", "isolate", "-n", self.name)


def isolating_policy(namespace: str) -> NetworkPolicy:
    """Return the policy that keeps out the pods of other namespaces, except the administrators'."""
    policy = NetworkPolicy()
    policy.metadata.name, policy.metadata.namespace = POLICY_NAME, namespace
    policy.metadata.annotations[baseline_policies.TIER_ANNOTATION] = baseline_policies.BASELINE
    policy.spec.podSelector.SetInParent()
    policy.spec.policyTypes.append(INGRESS)
    peers = getattr(policy.spec.ingress.add(), "from")
    peers.add().podSelector.SetInParent()
    peers.add().namespaceSelector.matchLabels["kubernetes.io/metadata.name"] = HOME
    return policy
