"""Filters that validate a request to remove machines, and translate it for `holdfast leave`."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import Any

Groups = Mapping[str, Sequence[str]]
IMPLIED = ("--ignore-daemonsets", "--delete-emptydir-data")
"""The flags of `holdfast drain` that `leave` always uses."""
SHARED = re.compile(r"--force|--timeout=[1-9]\d?[sm]")
"""The flags that mean the same to both commands."""


def removal_mistake(groups: Groups, leaving: str) -> str:
    """Return why the comma-separated hosts in `leaving` cannot be removed, or "" if they can."""
    if not leaving:
        return "specify the machines: -e holdfast_remove=NAME,NAME"
    known_hosts = {*groups.get("control", []), *groups.get("nodes", [])}
    for name in leaving.split(","):
        if name not in known_hosts:
            return f'there is no machine "{name}" in the groups control and nodes of the inventory'
    if not staying(groups, leaving):
        return "no control node would be left: `reset` removes a whole cluster"
    return ""


def staying(groups: Groups, leaving: str) -> list[str]:
    """Return the control nodes that remain after the removal."""
    return [host for host in groups.get("control", []) if host not in leaving.split(",")]


def removal_flags(
    drain_flags: Sequence[str], drains: bool, deletes_data: bool, is_dead: bool
) -> dict[str, list[str]]:
    """Return the flags of `leave`, of its `check`, and of a `drain` before it, if one is needed."""
    # Without a drain, nothing may hold the pods back.
    flags = [*map(str, drain_flags)] if drains else [*IMPLIED, "--force", "--disable-eviction"]
    flags = [] if is_dead else flags
    leave = [*filter(SHARED.fullmatch, flags), *(["--delete-data"] if deletes_data else [])]
    return {
        "leave": leave,
        # The volumes will be gone by the time that `leave` looks.
        "check": [*leave, "--delete-data"] if "--move-volumes" in flags else leave,
        "drain": flags if set(flags) - {*IMPLIED, *leave} else [],
    }


def with_variables(error: str) -> str:
    """Return an error of `leave` with the playbook's variables in place of its flags."""
    return (
        error.replace("--delete-data", "-e holdfast_delete_data=true")
        .replace("add --force", "add --force to holdfast_drain_flags")
        .replace("add --local", "run `holdfast leave --local` on it")
        .replace("add --delete-cluster", "run reset.yml")
    )


class FilterModule:
    """The entry point through which Ansible loads the filters."""

    def filters(self) -> dict[str, Any]:
        """Return the filters by name."""
        functions = (removal_flags, removal_mistake, staying, with_variables)
        return {function.__name__: function for function in functions}
