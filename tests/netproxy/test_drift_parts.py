"""Test which deletions make netproxy check its rules, and which differences count as damage."""

from __future__ import annotations

import pytest

from holdfast.netproxy.drift import KernelPart, affected_parts
from holdfast.netproxy.iptables.rules import FILTER, NAT, IptablesTable, damaged_tables
from holdfast.system.netlink.notifications import RuleDeletion

SERVICES = "holdfast-services-3"


@pytest.mark.parametrize(
    ("tables", "sets", "parts"),
    [
        (["firewalld"], [("f2b-table", "banned")], []),
        (["filter"], [], [KernelPart.SERVICE_RULES]),
        ([SERVICES], [], [KernelPart.SERVICE_RULES]),
        ([], [(SERVICES, "services")], [KernelPart.SERVICE_RULES]),
        ([SERVICES], [(SERVICES, "services"), (SERVICES, "revision")], []),
        (["holdfast-policy-b"], [], [KernelPart.POLICY_RULES]),
        ([], [("holdfast-policy-b", "veths")], [KernelPart.POLICY_RULES]),
        (["holdfast-wireguard"], [], [KernelPart.WIREGUARD_RULES]),
    ],
)
def test_affected_parts(tables, sets, parts) -> None:
    assert affected_parts(RuleDeletion(frozenset(tables), frozenset(sets))) == set(parts)


@pytest.mark.parametrize(
    ("present", "written", "wanted", "is_damaged"),
    [("", "a", "a", True), ("", "a", "ab", True), ("a", "a", "ab", False), ("a", "ab", "a", False)],
)
def test_only_rules_that_were_written_and_are_wanted_count_as_lost(
    present: str, written: str, wanted: str, is_damaged: bool
) -> None:
    states = (
        {NAT: IptablesTable({"HOLDFAST-A": tuple(rules)}), FILTER: IptablesTable()}
        for rules in (present, written, wanted)
    )
    assert damaged_tables(*states) == ({NAT} if is_damaged else set())
