"""Filters for an inventory that describes several clusters.

The group `holdfast_cluster_NAME` holds the machines of the cluster NAME. Every playbook except
`federate` works on one of them, which the variable `holdfast_cluster` chooses. An inventory without
such groups describes one cluster. `groups` and `hostvars` are Ansible's variables.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from ipaddress import ip_network
from itertools import combinations, product
from typing import Any

PREFIX = "holdfast_cluster_"
ROLE_GROUPS = ("control", "nodes", "gateway")
NAME = re.compile(r"[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?")
RANGES = {"holdfast_service_cidr": "10.96.0.0/16", "holdfast_pod_cidr": "10.244.0.0/16"}
"""The CIDR variables and their defaults. Role defaults are not in `hostvars`."""

Groups = Mapping[str, Sequence[str]]
Hostvars = Mapping[str, Mapping[str, Any]]


def cluster_groups(groups: Groups) -> dict[str, str]:
    """Return the group of each cluster, by name. An underscore in a group stands for a hyphen."""
    return {
        group.removeprefix(PREFIX).replace("_", "-"): group
        for group in sorted(groups)
        if group.startswith(PREFIX)
    }


def cluster_group(groups: Groups, chosen: str) -> str:
    """Return the group with the chosen cluster's machines. Raises ValueError.

    A play's `hosts` use this filter, so that no play can run on several clusters by mistake.
    """
    if mistake := choice_mistake(groups, chosen):
        raise ValueError(mistake)
    clusters = cluster_groups(groups)
    return clusters[chosen] if chosen else next(iter(clusters.values()), "all")


def cluster_of(groups: Groups, host: str) -> str:
    """Return the name of the cluster that a machine belongs to."""
    return next(
        (name for name, group in cluster_groups(groups).items() if host in groups[group]), ""
    )


def choice_mistake(groups: Groups, chosen: str) -> str:
    """Return why `chosen` does not select one cluster, or "" if it does."""
    clusters = cluster_groups(groups)
    names = ", ".join(clusters)
    if chosen and chosen not in clusters:
        known = f"it has {names}" if clusters else f"it has no group {PREFIX}NAME"
        return f'holdfast_cluster: the inventory has no cluster "{chosen}"; {known}'
    if not chosen and len(clusters) > 1:
        return f"the inventory has several clusters ({names}): add -e holdfast_cluster=NAME"
    return _membership_mistake(groups) if clusters else ""


def _membership_mistake(groups: Groups) -> str:
    clusters = cluster_groups(groups)
    for name, group in clusters.items():
        if not NAME.fullmatch(name):
            return f'the group {group}: "{name}" must have only lower-case letters and digits'
    for host in (*groups.get("control", []), *groups.get("nodes", [])):
        count = sum(host in groups[group] for group in clusters.values())
        if count != 1:
            return f"{host} is in {count} groups named {PREFIX}NAME: it must be in exactly one"
    return ""


def of_cluster(groups: Groups, chosen: str) -> Groups:
    """Return the groups as they would be in an inventory of only the chosen cluster."""
    group = cluster_group(groups, chosen)
    if group == "all":
        return groups
    machines = set(groups[group])
    narrowed = {
        role: [host for host in groups.get(role, []) if host in machines] for role in ROLE_GROUPS
    }
    # Without gateway nodes of its own, a cluster is like an inventory without that group.
    return {role: hosts for role, hosts in narrowed.items() if hosts or role != "gateway"}


def federation_mistake(groups: Groups, hostvars: Hostvars, coordinator: str) -> str:
    """Return why the inventory's clusters cannot be federated, or "" if they can."""
    clusters = cluster_groups(groups)
    if len(clusters) < 2:
        return f"a federation needs two clusters or more: add a group {PREFIX}NAME for each"
    if coordinator and coordinator not in clusters:
        return f'holdfast_coordinator: the inventory has no cluster "{coordinator}"'
    if mistake := _membership_mistake(groups):
        return mistake
    ranges = {}
    for name in clusters:
        control = of_cluster(groups, name)["control"]
        if not control:
            return f'the cluster {name} has no machine in the group "control"'
        texts = [str(hostvars[control[0]].get(key, default)) for key, default in RANGES.items()]
        try:
            ranges[name] = [ip_network(part) for text in texts for part in text.split(",")]
        except ValueError as error:
            return f"the cluster {name}: {error}"
    for first, second in combinations(ranges, 2):
        for own, other in product(ranges[first], ranges[second]):
            if own.overlaps(other):
                return (
                    f"the range {own} of {first} overlaps {other} of {second}: each cluster needs"
                    f" its own {' and '.join(RANGES)}"
                )
    return ""


def federation_plan(clusters: Sequence[Mapping[str, Any]], preferred: str) -> dict[str, Any]:
    """Return the coordinator's `host`, the clusters `outside` the federation, and any `mistake`.

    Each cluster has a `name`, the `host` that runs its commands, and the FederationMembers `known`
    to it. An existing federation keeps its coordinator, also after a takeover. A new one gets the
    `preferred` cluster, or else the first by name.
    """
    members = {cluster["name"]: cluster["known"] for cluster in clusters}
    hosts = {cluster["name"]: cluster["host"] for cluster in clusters}
    own = {
        name: member
        for name, listed in members.items()
        for member in listed
        if "membership" in member["spec"]
    }
    memberships = [member["spec"]["membership"] for member in own.values()]
    newest = max(
        ((int(membership["epoch"]), membership["coordinator"]) for membership in memberships),
        default=(0, preferred or min(members)),
    )
    mistake = ""
    if len({membership["federationID"] for membership in memberships}) > 1:
        mistake = f"{', '.join(sorted(own))} belong to different federations"
    elif newest[1] not in (own or members):
        mistake = f"the federation's coordinator, {newest[1]}, is not a member in this inventory"
    for name, member in own.items():
        if member["metadata"]["name"] != name:
            mistake = f'{name} is a member already, with the name "{member["metadata"]["name"]}"'
    outside = sorted(members.keys() - own.keys())
    return {"host": hosts.get(newest[1], ""), "outside": outside, "mistake": mistake}


def label_changes(members: Sequence[Any], name: str, labels: Mapping[str, Any]) -> list[str]:
    """Return KEY=VALUE for each of these labels that the FederationMember `name` lacks."""
    current: Mapping[str, str] = next(
        (
            item["metadata"].get("labels", {})
            for item in members
            if item["metadata"]["name"] == name
        ),
        {},
    )
    return [f"{key}={value}" for key, value in labels.items() if current.get(key) != str(value)]


class FilterModule:
    """The entry point through which Ansible loads the filters."""

    def filters(self) -> dict[str, Any]:
        """Return the filters by name."""
        functions = (
            choice_mistake, cluster_group, cluster_of, federation_mistake, federation_plan,
            label_changes, of_cluster,
        )  # fmt: skip
        return {function.__name__: function for function in functions}
