"""Recover a machine's settings from its units, if their file and its copy are both lost.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping

from holdfast.api.errors import ApiError, Reason
from holdfast.cli.features.machines.settings_table import SETTINGS

_RENAMED = {
    "label": "labels",
    "taint": "taints",
    "tls_san": "tls_sans",
    "node_external_ip": "external_address",
    "upstream": "dns_servers",
    "cluster_cidr": "pod_cidr",
    "default_unreachable_toleration_seconds": "unreachable_toleration_seconds",
    "default_not_ready_toleration_seconds": "not_ready_toleration_seconds",
}
"""The flags whose setting has another name."""
_BACKUP_DIRECTORY = re.compile(r"(?m)^ReadWritePaths=(?!/var/lib/holdfast -)-?(.+)$")


def recover(units: Mapping[str, str]) -> dict[str, object]:
    """Return the settings that the flags imply. `units` has each service's text, by program."""
    lists = {
        "roles": [role for role in ("control", "node") if role in units],
        "backup_directories": _BACKUP_DIRECTORY.findall(units.get("control", "")),
    }
    values: dict[str, object] = {"gateway": "gateway" in units}
    for flag, value in (pair for text in units.values() for pair in _flags(text)):
        name = flag.replace("-", "_")
        name = _RENAMED.get(name, name)
        if name in ("listen", "node_ip"):
            values |= {"ipv6_address" if ":" in ip else "address": ip for ip in value.split(",")}
        elif name.startswith("no_"):
            values[name.removeprefix("no_")] = False
        elif name in SETTINGS and isinstance(SETTINGS[name].default, list | dict):
            lists.setdefault(name, []).append(value)
        else:
            values[name] = value.replace("%%", "%") if name == "otlp_endpoint" else value
    return values | lists | _public_api(units)


def _public_api(units: Mapping[str, str]) -> dict[str, object]:
    """Return the settings behind a control node whose public address differs from its node's."""
    if not {"control", "node"} <= units.keys():
        return {}
    of_api = dict(_flags(units["control"])).get("external-address", "")
    of_node = dict(_flags(units["node"])).get("node-external-ip", "")
    return (
        {} if of_api == of_node else {"external_address": of_node, "public_api": of_api != "none"}
    )


def check_nothing_lost(units: Mapping[str, str], rendered: Mapping[str, str]) -> None:
    """Raise ApiError if a unit has a flag that its replacement in `rendered` lacks."""
    for program, text in units.items():
        unit = f"holdfast-{program}.service"
        if lost := set(_flags(text)) - set(_flags(rendered.get(unit, ""))):
            raise ApiError(
                Reason.CONFLICT,
                f"{unit} was edited, and no setting reproduces its flag --{min(lost)[0]}:"
                f" move that change to a drop-in with `systemctl edit {unit}`",
            )


def _flags(unit: str) -> Iterator[tuple[str, str]]:
    for command in re.findall(r"(?m)^ExecStart=.*$", unit.replace("\\\n", " ")):
        yield from re.findall(r"\s--([\w-]+)(?:[= ]+(?!--)(\S+))?", command)
