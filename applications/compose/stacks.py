"""Describe what a service's `deploy` section says about placement, restarts and updates.

`deploy` reads it as Swarm does. Docker Compose ignores most of it, and so does `compose up` until
the project has been deployed, with a warning for each key.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.core.v1.core_pb2 import NodeSelectorRequirement
from holdfast.api.objects.labels import ARCHITECTURE_LABEL, MANAGER_LABEL
from holdfast.api.values import names
from holdfast.applications.compose import processes
from holdfast.applications.compose.reading import ONLY_IN_DEPLOY
from holdfast.applications.model.descriptions import START_FIRST, START_S, STOP_FIRST, is_lasting

if TYPE_CHECKING:
    from holdfast.applications.compose.reading import ServiceReading, Tree

_SWARM_KEYS = {
    "placement": ("constraints", "preferences", "max_replicas_per_node"),
    "restart_policy": ("delay", "window"),
    "update_config": ("parallelism", "delay", "max_failure_ratio"),
}
_CONSTRAINT = re.compile(r"([\w./-]+)\s*(==|!=)\s*(\S.*)", re.ASCII)
_LABEL = re.compile(r"(?:node|engine)\.labels\.(.+)", re.IGNORECASE)
_NODE_FIELDS = {
    "node.hostname": "kubernetes.io/hostname",
    "node.platform.os": "kubernetes.io/os",
    "node.platform.arch": ARCHITECTURE_LABEL,
}
_ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64"}


class ServiceRestartPolicy(NamedTuple):
    """What `restart` or `deploy.restart_policy` says."""

    key: str
    condition: str
    """As `restart` spells it, or "" if the service has no policy."""
    restarts_max: int | None


def prepare(service: ServiceReading) -> ServiceReading:
    """Describe where a service runs, and return it as the other keys are to be read."""
    model = service.model
    if not service.reading.options.is_stack:
        model = model | {"deploy": _without_swarm_keys(service)}
    networks = service.reading.project.model.get("networks", {})
    joined = [networks[key] for key in model.get("networks", ())]
    if any(each.get("external") and each["name"] == "host" for each in joined):
        # A stack file has no network_mode, and names the machine's network in this way.
        if len(joined) > 1:
            service.refuse("networks", "a service on the network host can join no other")
        model = {key: model[key] for key in model if key != "networks"} | {"network_mode": "host"}
    service = service._replace(model=model)
    _describe_mode(service)
    _describe_placement(service)
    return service


def _without_swarm_keys(service: ServiceReading) -> Tree:
    deploy = dict(service.model.get("deploy", {}))
    ignored = ["rollback_config"] if deploy.pop("rollback_config", None) else []
    if deploy.get("mode") in ("global", "global-job"):
        ignored.append("mode")
        del deploy["mode"]
    for section in deploy.keys() & _SWARM_KEYS.keys():
        given, keys = deploy[section], _SWARM_KEYS[section]
        ignored += (f"{section}.{key}" for key in keys if key in given)
        deploy[section] = {key: given[key] for key in given if key not in keys}
    for key in sorted(ignored):
        service.warn(f"deploy.{key}", ONLY_IN_DEPLOY)
    return deploy


def _describe_mode(service: ServiceReading) -> None:
    deploy = service.model.get("deploy", {})
    mode = deploy.get("mode", "replicated")
    if mode == "global":
        service.spec.placement.everyNode = True
        if "replicas" in deploy:
            service.refuse(
                "deploy.replicas", "a global service has one pod on each node; remove it"
            )
    elif mode == "global-job":
        reason = (
            "a job cannot run on every node; write mode: global with the restart condition none"
        )
        service.refuse("deploy.mode", reason)
    elif mode not in ("replicated", "replicated-job"):
        service.refuse("deploy.mode", "it must be replicated, global or replicated-job")


def _describe_placement(service: ServiceReading) -> None:
    given, placement = service.model.get("deploy", {}).get("placement", {}), service.spec.placement
    for text in given.get("constraints", ()):
        try:
            placement.constraints.append(_requirement(text))
        except ValueError as error:
            service.refuse("deploy.placement.constraints", f'in "{text}", {error}')
    if placement.everyNode:  # One pod on each node is as spread as can be, and within any limit.
        return
    for entry in given.get("preferences", ()):
        match = _LABEL.fullmatch(str(entry.get("spread"))) if isinstance(entry, dict) else None
        if match is None or names.qualified(match[1]):
            reason = "ignored, as in Swarm, unless it has the form spread: node.labels.NAME"
            service.warn("deploy.placement.preferences", reason)
        elif match[1] not in placement.spreadLabels:
            placement.spreadLabels.append(match[1])
    if limit := given.get("max_replicas_per_node"):
        placement.maxPerNode = limit


def _requirement(constraint: str) -> NodeSelectorRequirement:
    """Return what one of Swarm's constraints asks of a node's labels. Raises ValueError."""
    if (match := _CONSTRAINT.fullmatch(constraint.strip())) is None:
        raise ValueError("write KEY == VALUE or KEY != VALUE")
    field, is_equal, value = match[1].lower(), match[2] == "==", match[3]
    if label := _LABEL.fullmatch(match[1]):
        key = label[1]
    elif field == "node.role" and value.lower() in ("manager", "worker"):
        key, is_equal, value = MANAGER_LABEL, is_equal == (value.lower() == "manager"), "true"
    elif field == "node.role":
        raise ValueError("the role must be manager or worker")
    elif field in _NODE_FIELDS:
        key, value = _NODE_FIELDS[field], value.lower()
        value = _ARCHITECTURES.get(value, value) if key == ARCHITECTURE_LABEL else value
    else:
        raise ValueError(f"{match[1]} is not known here; use node.hostname or node.labels.NAME")
    if names.qualified(key) or names.label_value(value):
        raise ValueError("a node's label can have only letters, digits and ._- up to 63 of them")
    return NodeSelectorRequirement(key=key, operator="In" if is_equal else "NotIn", values=[value])


def restart_policy(service: ServiceReading) -> ServiceRestartPolicy:
    """Return a service's policy. In Swarm, one without a condition restarts after any exit."""
    policy = service.model.get("deploy", {}).get("restart_policy")
    if policy is None:
        condition, _, count = service.model.get("restart", "").replace("false", "no").partition(":")
        return ServiceRestartPolicy("restart", condition, int(count) if count else None)
    is_limited = policy.get("max_attempts") and not service.reading.options.is_stack
    condition = policy.get("condition", "on-failure" if is_limited else "any")
    condition = {"none": "no", "any": "always"}.get(condition, condition)
    restarts_max = None if condition == "no" else policy.get("max_attempts")
    return ServiceRestartPolicy("deploy.restart_policy", condition, restarts_max)


def describe_restarts(service: ServiceReading, policy: ServiceRestartPolicy) -> None:
    """Fill in `restart`, for a service whose mode and schedule are described."""
    given, spec = service.model.get("deploy", {}).get("restart_policy", {}), service.spec
    key, condition, restarts_max = policy
    if condition not in ("", "no", "always", "unless-stopped", "on-failure"):
        service.refuse(f"{key}.condition", "it must be none, on-failure or any")
    if condition == "no":
        return
    if delay_s := processes.seconds(given.get("delay", "0")):
        spec.restart.delaySeconds = delay_s
    if delay_s > START_S and condition != "on-failure" and is_lasting(spec):
        reason = "a service that pauses for so long is never ready; give it x-holdfast.schedule"
        service.refuse(f"{key}.delay", f"{reason}, or write at most {START_S}s")
    if not restarts_max:
        return
    window_s = processes.seconds(given.get("window", "0"))
    if window_s and is_lasting(spec):
        spec.restart.windowSeconds = window_s
    elif window_s:
        service.warn(f"{key}.window", "ignored: all attempts of one run count")
    if condition != "on-failure" and not service.reading.options.is_stack:
        service.refuse(f"{key}.max_attempts", "it needs the condition on-failure")
    elif condition != "on-failure" and is_lasting(spec):
        spec.restart.afterSuccess = True


def describe_update(service: ServiceReading) -> None:
    """Describe `update_config`. Without it, a failed rollout of `up` pauses."""
    settings, update = service.model.get("deploy", {}).get("update_config", {}), service.spec.update
    key, options = "deploy.update_config", service.reading.options
    if order := _order(service, key, settings):
        update.order = order
    if delay_s := processes.seconds(settings.get("delay") or "0"):
        update.delaySeconds = delay_s
    has_several = service.reading.project.replicas(service.name) > 1
    is_paced = delay_s or order == STOP_FIRST or (order and has_several)
    if "parallelism" in settings or (options.is_stack and is_paced):
        update.parallelism = settings.get("parallelism", 1)
    if "monitor" in settings:
        update.monitorSeconds = processes.seconds(settings["monitor"])
    action = settings.get("failure_action")
    if action == "rollback":
        update.rollback = True
    elif action and options.rolls_back:
        service.warn(f"{key}.failure_action", "ignored: a release that fails is always rolled back")
    elif action not in (None, "pause"):
        service.warn(f"{key}.failure_action", "ignored: only pause and rollback work")
    if "monitor" in settings and not (options.rolls_back or update.rollback):
        service.warn(f"{key}.monitor", "ignored: it needs failure_action: rollback")
    if settings.get("max_failure_ratio"):
        service.warn(f"{key}.max_failure_ratio", "ignored: one new pod that fails ends the update")
    _describe_rollback(service)


def _describe_rollback(service: ServiceReading) -> None:
    key, pace = "deploy.rollback_config", service.spec.update.rollbackPace
    if (settings := service.model.get("deploy", {}).get("rollback_config")) is None:
        return
    pace.parallelism = settings.get("parallelism", 1)
    if order := _order(service, key, settings):
        pace.order = order
    if delay_s := processes.seconds(settings.get("delay") or "0"):
        pace.delaySeconds = delay_s
    for name in filter(settings.get, ("failure_action", "max_failure_ratio", "monitor")):
        service.warn(
            f"{key}.{name}", "ignored: a rollback goes on until the earlier pods are ready"
        )


def _order(service: ServiceReading, key: str, settings: Tree) -> str:
    if (order := settings.get("order", "")) in ("", START_FIRST, STOP_FIRST):
        return str(order)
    service.refuse(f"{key}.order", "it must be start-first or stop-first")
    return ""
