"""The individual changes that may make an unschedulable pod fit.

A step changes the pod's spec (`change_pod`) or a node (`change_node`), and describes itself for a
list of proposals. The `trials` module tests whether a set of steps makes the pod fit.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import shlex
from dataclasses import dataclass
from typing import TYPE_CHECKING

from holdfast.api.messages import remove_where
from holdfast.api.objects import requests, taints

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.control.scheduler.table import PodKey

Amounts = tuple[tuple[str, int], ...]
"""Pairs of resource and amount, in the units of `objects.requests`."""
_LACKING_BY_TAINT = {
    taints.PRESSURE_TAINTS["DiskPressure"]: "disk space",
    taints.PRESSURE_TAINTS["MemoryPressure"]: "memory",
    taints.PRESSURE_TAINTS["PIDPressure"]: "process IDs",
}


@dataclass(frozen=True, slots=True)
class FixStep:
    """The base class of all steps."""

    weight: float
    """The effort for the user, by which proposals are sorted."""
    node: str = ""
    """The node that the step changes, or "" if it changes the pod or adds a node."""

    @property
    def text(self) -> str:
        """Return the step as an imperative clause."""
        raise NotImplementedError

    @property
    def command(self) -> str:
        """Return the shell command for the step, or "" if it changes the pod's manifest."""
        return ""

    def change_pod(self, spec: core.PodSpec) -> None:
        """Apply the step to the pod's spec, in place."""

    def change_node(self, node: core.Node) -> None:
        """Apply the step to its node, in place."""


@dataclass(frozen=True, slots=True)
class LowerRequests(FixStep):
    """Lowers the pod's resource requests."""

    wanted: Amounts = ()
    """The original requests."""
    enough: Amounts = ()
    """The requests for which there is room."""

    @property
    def text(self) -> str:
        original = dict(self.wanted)
        changes = [
            f"{name} from {requests.format_amount(name, original[name])} "
            f"to {requests.format_amount(name, amount)}"
            for name, amount in self.enough
        ]
        return f"lower its request of {' and of '.join(changes)}"

    def change_pod(self, spec: core.PodSpec) -> None:
        """Reduce the largest container's request as far as possible, and then the next one's."""
        original = dict(self.wanted)
        for name, amount in self.enough:
            if name in spec.resources.requests:
                spec.resources.requests.get_or_create(name).string = requests.format_amount(
                    name, amount
                )
                continue
            excess = original[name] - amount
            for container in _containers_by_largest_request(spec, name):
                request = container.resources.requests.get_or_create(name)
                current = requests.amount(name, request.string)
                reduction = min(excess, current - 1)
                request.string = requests.format_amount(name, current - reduction)
                excess -= reduction


def _containers_by_largest_request(spec: core.PodSpec, name: str) -> list[core.Container]:
    def requested(container: core.Container) -> int:
        return requests.amount(name, container.resources.requests.get_or_create(name).string)

    requesting = [item for item in spec.containers if name in item.resources.requests]
    return sorted(filter(requested, requesting), key=requested, reverse=True)


@dataclass(frozen=True, slots=True)
class AddToleration(FixStep):
    """Adds a toleration to the pod."""

    key: str = ""
    value: str = ""
    effect: str = ""

    @property
    def text(self) -> str:
        return f"let it tolerate the taint {_format_taint(self.key, self.value, self.effect)}"

    def change_pod(self, spec: core.PodSpec) -> None:
        if self.value:
            spec.tolerations.add(
                key=self.key, operator="Equal", value=self.value, effect=self.effect
            )
        else:
            spec.tolerations.add(key=self.key, operator="Exists", effect=self.effect)


@dataclass(frozen=True, slots=True)
class RemoveTaint(FixStep):
    """Removes a taint from a node."""

    key: str = ""
    value: str = ""
    effect: str = ""

    @property
    def text(self) -> str:
        return (
            f"remove the taint {_format_taint(self.key, self.value, self.effect)} from {self.node}"
        )

    @property
    def command(self) -> str:
        return f"holdfast taint nodes {self.node} {shlex.quote(f'{self.key}:{self.effect}-')}"

    def change_node(self, node: core.Node) -> None:
        remove_where(node.spec.taints, lambda t: (t.key, t.effect) == (self.key, self.effect))


@dataclass(frozen=True, slots=True)
class RelievePressure(RemoveTaint):
    """Frees what a node is short of, after which the cluster removes the pressure taint."""

    @property
    def text(self) -> str:
        return f"free some {_LACKING_BY_TAINT[self.key]} on {self.node}"

    @property
    def command(self) -> str:
        """Return the command that shows the shortage, since only the user knows what can go."""
        return f"holdfast why node/{self.node}"


@dataclass(frozen=True, slots=True)
class UncordonNode(FixStep):
    """Uncordons a node."""

    @property
    def text(self) -> str:
        return f"uncordon {self.node}"

    @property
    def command(self) -> str:
        return f"holdfast uncordon {self.node}"

    def change_node(self, node: core.Node) -> None:
        """Clear `unschedulable`, and remove the taint that mirrors it."""
        node.spec.unschedulable = False
        remove_where(node.spec.taints, lambda taint: taint.key == taints.UNSCHEDULABLE)


@dataclass(frozen=True, slots=True)
class ChangeNodeSelector(FixStep):
    """Changes one entry of the pod's node selector, or removes it if `value` is ""."""

    key: str = ""
    before: str = ""
    """The entry's value in the pod's present node selector."""
    value: str = ""

    @property
    def text(self) -> str:
        entry = f"{self.key}={self.before}"
        if not self.value:
            return f"remove {entry} from its nodeSelector"
        return f"change {entry} to {self.key}={self.value} in its nodeSelector"

    def change_pod(self, spec: core.PodSpec) -> None:
        if self.value:
            spec.nodeSelector[self.key] = self.value
        else:
            spec.nodeSelector.pop(self.key, None)


@dataclass(frozen=True, slots=True)
class LabelNode(FixStep):
    """Adds a label to a node."""

    key: str = ""
    value: str = ""

    @property
    def text(self) -> str:
        return f"label {self.node} with {self.key}={self.value}"

    @property
    def command(self) -> str:
        label = shlex.quote(f"{self.key}={self.value}")
        return f"holdfast label node {self.node} {label} --overwrite"

    def change_node(self, node: core.Node) -> None:
        node.metadata.labels[self.key] = self.value


@dataclass(frozen=True, slots=True)
class RelaxRule(FixStep):
    """Drops a required affinity rule, or makes the spread constraints soft."""

    rule: str = ""
    """The name of a field of the pod's `affinity`, or "spread"."""

    @property
    def text(self) -> str:
        if self.rule == "spread":
            return "allow an uneven spread (whenUnsatisfiable: ScheduleAnyway)"
        return f"remove its required {self.rule}"

    def change_pod(self, spec: core.PodSpec) -> None:
        if self.rule == "spread":
            for constraint in spec.topologySpreadConstraints:
                constraint.whenUnsatisfiable = "ScheduleAnyway"
            return
        rules = getattr(spec.affinity, self.rule)
        rules.ClearField("requiredDuringSchedulingIgnoredDuringExecution")


@dataclass(frozen=True, slots=True)
class DeletePods(FixStep):
    """Frees room on a node by deleting pods that have no controller."""

    pods: tuple[PodKey, ...] = ()

    @property
    def text(self) -> str:
        names = ", ".join("/".join(pod) for pod in self.pods)
        return f"delete {names} from {self.node}, which no controller would recreate"

    @property
    def command(self) -> str:
        by_namespace: dict[str, list[str]] = {}
        for namespace, name in self.pods:
            by_namespace.setdefault(namespace, []).append(name)
        return " && ".join(
            f"holdfast delete pod {' '.join(names)} -n {namespace}"
            for namespace, names in by_namespace.items()
        )


@dataclass(frozen=True, slots=True)
class AddNode(FixStep):
    """Adds a node to the cluster. Its command creates the token with which the node joins."""

    like: str = ""
    """The name of the existing node that the new one should resemble, or "" if there is none."""
    least: Amounts = ()
    """The minimum amounts of the resources of which the node `like` has too little."""

    @property
    def text(self) -> str:
        amounts = " and ".join(
            f"{requests.format_amount(*minimum)} {minimum[0]}"
            for minimum in self.least
            if minimum[0] != requests.PODS
        )
        if not self.like:
            return f"add a node with at least {amounts}" if amounts else "add a node"
        return f"add a node like {self.like}{amounts and f', but with at least {amounts}'}"

    @property
    def command(self) -> str:
        return "holdfast token create"


def _format_taint(key: str, value: str, effect: str) -> str:
    return f"{key}={value}:{effect}" if value else f"{key}:{effect}"
