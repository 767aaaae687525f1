"""List what a running cluster really owns, and the accidents that can happen to each item."""

from __future__ import annotations

import json
import random
import re
import shlex
from collections.abc import Iterator
from functools import partial

from tests.integration.drills import owned_paths
from tests.integration.drills.accidents import Accident, NoEffectError, shell, shell_test
from tests.integration.drills.drill import Drill, about_machine, say

MACHINE = "control-2"
"""It has every role: a control node, a node with pods, and a gateway."""
OBJECTS_OF_A_KIND_MAX = 6
_FIRST = re.compile(r"/(container-logs|log-archive|images)/")
"""Other accidents remove these files: pods move away, and `repair` replaces the member."""
_NOT_BUILT_IN = ("events", "pods", "nodes", "persistentvolumes")


def _in_shell(drill: Drill, name: str, cause: str, test: str) -> Accident:
    run, is_back = shell(drill, MACHINE, cause), shell_test(drill, MACHINE, test)
    return Accident(name, run, is_back, about_machine(MACHINE), MACHINE)


def files(drill: Drill) -> Iterator[Accident]:
    """Delete each file or, for about half of those that have contents, truncate it.

    A file is chosen only when its turn has come, because earlier accidents replace files.
    """
    patterns = owned_paths.files(drill, MACHINE)
    for pattern in sorted(patterns, key=lambda path: not _FIRST.search(path)):
        test: list[str] = []
        yield Accident(
            f"delete or truncate {pattern}",
            partial(_destroy, drill, pattern, test),
            lambda test=test: not drill.cluster.attempt(MACHINE, *test).returncode,
            about_machine(MACHINE),
            MACHINE,
        )


def _destroy(drill: Drill, pattern: str, test: list[str]) -> None:
    """Damage a file, and add to `test` the command that succeeds once it is back."""
    if not (path := owned_paths.files(drill, MACHINE).get(pattern)):
        raise NoEffectError
    word, is_link_to_code = shlex.quote(path), ".wants/" in path or "/bin/" in path
    has_contents = shell_test(drill, MACHINE, f"test -f {word} -a -s {word}")()
    truncates = has_contents and not is_link_to_code and random.Random(path).random() < 0.5
    say(damage := f": >{word}" if truncates else f"rm -f {word}")
    test += ["test", "-s" if truncates else "-e", path]
    is_data = path.startswith(owned_paths.DATA)
    shell(
        drill,
        MACHINE,
        f"{damage}; {owned_paths.restart_command(MACHINE, path) if is_data else ':'}",
    )()


def units(drill: Drill) -> Iterator[Accident]:
    """Stop each unit, and kill all processes of each of Holdfast's services."""
    argv = ("systemctl", "list-units", "--output=json", "--state=active")
    for row in json.loads(drill.cluster.run(MACHINE, *argv, "holdfast-*", "containerd.service")):
        unit, test = row["unit"], f"systemctl is-active {row['unit']}"
        yield _in_shell(drill, f"stop {unit}", f"systemctl stop {unit}", test)
        if re.fullmatch(r"holdfast-.*\.service", unit):
            yield _in_shell(drill, f"kill {unit}", f"systemctl kill -s KILL {unit} || :", test)


def network(drill: Drill) -> Iterator[Accident]:
    """Delete each route, table and link, flush each table, and take each link down."""
    run = partial(drill.cluster.run, MACHINE)
    for route in json.loads(run("ip", "-json", "route")):
        if (route.get("dev"), route.get("protocol")) != ("eth0", "kernel"):
            target = route["dst"]
            test = f"ip route show {target} | grep -q ."
            yield _in_shell(drill, f"delete the route {target}", f"ip route delete {target}", test)
    nft = partial(drill.cluster.machines.lan.namespace(MACHINE).attempt, "nft")  # the host's own
    for table in nft("list tables").stdout.splitlines():
        for verb in ("flush", "delete"):
            yield Accident(
                f"{verb} the {table}",
                partial(nft, verb, table),
                lambda table=table: '"rule"' in nft("--json", "list", table).stdout,
                about_machine(MACHINE),
                MACHINE,
            )
    for table in re.findall(r"(?m)^\*(\w+)$", run("iptables-save")):
        test = f"iptables-save -t {table} | grep -q '^-A'"
        yield _in_shell(drill, f"flush iptables' table {table}", f"iptables -t {table} -F", test)
    names = {link["ifname"] for link in json.loads(run("ip", "-json", "link"))} - {"lo", "eth0"}
    for name in sorted(name for name in names if name.startswith(("holdfast", "hf"))):
        test = f"ip link show {name} up | grep -q ."
        yield _in_shell(drill, f"take {name} down", f"ip link set {name} down", test)
        yield _in_shell(drill, f"delete {name}", f"ip link delete {name}", test)


def objects(drill: Drill) -> Iterator[Accident]:
    """Delete a few objects of each kind that the cluster has created itself."""
    get = partial(drill.observer.request, "GET")
    groups = [
        f"/apis/{group['preferredVersion']['groupVersion']}" for group in get("/apis")["groups"]
    ]
    for prefix in ("/api/v1", *groups):
        for resource in get(prefix)["resources"]:
            plural = resource["name"]
            if plural in _NOT_BUILT_IN or not {"list", "delete"} <= set(resource["verbs"]):
                continue
            found = [item["metadata"] for item in get(f"{prefix}/{plural}")["items"]]
            owned = [item for item in found if not re.match(r"(web|db|data-db)\b", item["name"])]
            for item in random.Random(1).sample(owned, min(len(owned), OBJECTS_OF_A_KIND_MAX)):
                scope = f"namespaces/{item['namespace']}/" if "namespace" in item else ""
                name = f"{scope}{plural}/{item['name']}"
                delete = partial(_succeeds, drill, "DELETE", f"{prefix}/{name}")
                is_back = partial(_succeeds, drill, "GET", f"{prefix}/{name}")
                yield Accident(f"delete {name}", delete, is_back, ("cluster/*", "*builtin*"))


def _succeeds(drill: Drill, method: str, path: str) -> bool:
    try:
        drill.observer.request(method, path)
    except AssertionError:
        return False
    return True
