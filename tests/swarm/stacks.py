"""Draws a Swarm stack from a seed. Each has a service of several pods, and one that crashes."""

from __future__ import annotations

import json
import random
from typing import Any, NamedTuple

from tests.swarm import probes

Tree = dict[str, Any]
NODES = {
    "node-1": {"zone": "a", "disk": "hdd"},
    "node-2": {"zone": "b", "disk": "ssd"},
    "node-3": {"zone": "b"},
}
"""The nodes with their labels. The first is the manager."""
DELAY_S = 4
"""Each delay that is drawn. It is well above the time that a container takes to start."""
WINDOW_S = 8
_CONSTRAINTS = (
    ((), 3),
    ((), 3),
    (("node.role == manager",), 1),
    (("node.role == worker",), 2),
    (("node.hostname == node-2",), 1),
    (("node.hostname != node-2",), 2),
    (("node.labels.zone == b",), 2),
    (("node.labels.disk != ssd",), 2),
    (("node.labels.zone==b", "node.labels.disk!=ssd"), 1),
    (("node.platform.os == linux",), 3),
)
"""Each comes with the number of nodes that meet it."""
_HOSTNAMES = ("{{.Service.Name}}-{{.Task.Slot}}", "{name}{{ .Task.Slot }}")
_VARIABLES = (
    "{{.Task.Slot}}",
    "{{.Service.Name}}/{{.Task.Slot}}",
    "{{.Task.Name}}",
    "{{.Task.ID}} on {{.Node.Hostname}}",
    '{{index .Service.Labels "com.docker.stack.namespace"}}-{{.Node.Platform.OS}}',
)


class StackService(NamedTuple):
    """A service of a stack."""

    name: str
    keys: Tree
    """Its keys in the file, but for those of the probe."""
    nodes: int
    """How many nodes meet its constraints."""
    exit_codes: tuple[int, ...] = ()
    """Those with which it is made to exit, one after the other."""

    @property
    def deploy(self) -> Tree:
        return dict(self.keys["deploy"])

    @property
    def is_global(self) -> bool:
        return self.deploy.get("mode") == "global"

    @property
    def pods(self) -> int:
        return self.nodes if self.is_global else int(self.deploy.get("replicas", 1))


class DrawnStack(NamedTuple):
    """A stack file."""

    name: str
    services: tuple[StackService, ...]

    def document(self, version: int) -> str:
        """Return the file. Its versions differ in a variable of each service that is updated."""
        services, volumes = {}, {}
        for service in self.services:
            keys = json.loads(json.dumps(service.keys))
            own_version = 1 if service.exit_codes else version
            variables = probes.variables(self.name, service.name, own_version)
            keys["environment"] = keys.get("environment", {}) | variables
            services[service.name] = keys | {"image": probes.IMAGE, "networks": ["inner"]}
            if "volumes" in keys:
                per_slot = {"name": "{{.Service.Name}}-data-{{.Task.Slot}}"}
                volumes[f"{service.name}-data"] = {} if service.is_global else per_slot
        networks = {"inner": {"driver": "overlay", "attachable": True}}
        tree = {"version": "3.9", "services": services, "networks": networks, "volumes": volumes}
        return json.dumps(tree, indent=1)


def draw(seed: int) -> DrawnStack:
    """Return the stack of a seed."""
    dice = random.Random(seed)
    services = [_draw_replicas(dice, "web"), _draw_worker(dice, "worker")]
    if dice.random() < 0.4:
        services.append(_draw_global(dice, "agent"))
    return DrawnStack(f"stack{seed}", tuple(services))


def spread_everywhere() -> DrawnStack:
    """Return the stack whose node is lost."""
    keys = {"deploy": {"replicas": 3, "update_config": {"order": "stop-first", "monitor": "1s"}}}
    return DrawnStack("lost", (StackService("web", keys, 3),))


def _draw_replicas(dice: random.Random, name: str) -> StackService:
    constraints, nodes = dice.choice(_CONSTRAINTS)
    placement: Tree = {"constraints": [*constraints]}
    replicas = dice.choice((2, 3, 3, 4))
    update = _draw_pace(dice, dice.choice(("", "stop-first", "stop-first", "start-first")))
    if nodes == 3 and dice.random() < 0.5:
        placement["preferences"], replicas = [{"spread": "node.labels.zone"}], dice.choice((2, 4))
    elif update.get("order") != "start-first" and dice.random() < 0.4:
        # In Swarm, an update that starts first never ends if no node has room.
        placement["max_replicas_per_node"] = -(-replicas // nodes)
    deploy = {"replicas": replicas, "placement": placement, "update_config": update}
    if "order" in update and dice.random() < 0.5:
        deploy["rollback_config"] = _draw_pace(dice, dice.choice(("stop-first", update["order"])))
    if dice.random() < 0.3:
        deploy["endpoint_mode"] = "dnsrr"
    keys: Tree = {"deploy": deploy}
    if dice.random() < 0.7:
        keys["environment"] = {"DRAWN": dice.choice(_VARIABLES)}
    if dice.random() < 0.4:
        keys["hostname"] = dice.choice(_HOSTNAMES).replace("{name}", name)
    if dice.random() < 0.4:
        keys["volumes"] = [f"{name}-data:/data"]
        keys["environment"] = keys.get("environment", {}) | {"OWNER": "{{.Task.Slot}}"}
    update["monitor"] = "1s"
    return StackService(name, keys, nodes)


def _draw_pace(dice: random.Random, order: str) -> Tree:
    pace: Tree = {"order": order} if order else {}
    if dice.random() < 0.6:
        pace["parallelism"] = dice.choice((0, 1, 2, 2))
    if dice.random() < 0.5:
        pace["delay"] = f"{DELAY_S}s"
    return pace


def _draw_global(dice: random.Random, name: str) -> StackService:
    constraints, nodes = dice.choice(_CONSTRAINTS)
    update = _draw_pace(dice, dice.choice(("", "start-first"))) | {"monitor": "1s"}
    placement = {"constraints": [*constraints]}
    keys: Tree = {"deploy": {"mode": "global", "placement": placement, "update_config": update}}
    if dice.random() < 0.6:
        keys["hostname"] = "agent-{{.Node.Hostname}}"
    if dice.random() < 0.5:
        keys["volumes"] = [f"{name}-data:/data"]
        keys["environment"] = {"OWNER": "{{.Node.Hostname}}"}
    return StackService(name, keys, nodes)


def _draw_worker(dice: random.Random, name: str) -> StackService:
    policy: Tree = {"delay": dice.choice(("1s", f"{DELAY_S}s"))}
    if condition := dice.choice(("", "any", "none", "on-failure", "on-failure")):
        policy["condition"] = condition
    if dice.random() < 0.7:
        policy["max_attempts"] = dice.choice((1, 2))
        if dice.random() < 0.5:
            policy["window"] = f"{WINDOW_S if dice.random() < 0.5 else 600}s"
    constraints, nodes = dice.choice(_CONSTRAINTS)
    deploy = {"restart_policy": policy, "placement": {"constraints": [*constraints]}}
    codes = tuple(dice.choice((0, 1, 1, 1)) for _ in range(3))
    return StackService(name, {"deploy": deploy}, nodes, codes)
