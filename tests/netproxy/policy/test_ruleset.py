"""Test the nft commands that are generated for updates of a node's policies."""

from __future__ import annotations

import re
from itertools import chain

import pytest

from holdfast.api.rpc.v1.policies_pb2 import NodePolicyRule, PolicyPort, PolicyUpdate
from holdfast.netproxy.policy.ruleset import PORTION_CHARACTERS, TABLES, PolicyRuleset
from holdfast.netproxy.policy.state import PolicySite, PolicyState
from tests.netproxy.policy.updates import egress, group, ingress, pod, update

BASE = update(
    complete=True,
    policies=[ingress("n/web", NodePolicyRule(groups=["g"]))],
    pods=[pod("web", ["10.244.1.2"], "n/web")],
    groups=[group("g", ["10.244.2.2", "fd00::2"])],
)


def transactions(*updates: PolicyUpdate) -> list[list[str]]:
    """Load BASE, apply the updates, and return the commands of each resulting nft transaction.

    Table names and the hash suffixes of chain and set names are removed.
    """
    state, ruleset = PolicyState(), PolicyRuleset(TABLES[0])
    state.set_site(PolicySite(pod_cidrs=("10.244.1.0/24",)))
    state.apply(BASE)
    ruleset.sync(state, lambda _: ())
    for change in updates:
        state.apply(change)
    return [
        re.sub(f" inet {TABLES[0]}|-[0-9a-f]{{20}}", "", transaction).splitlines()
        for transaction in ruleset.sync(state, lambda _: ())
    ]


@pytest.mark.parametrize(
    ("change", "commands"),
    [
        pytest.param(
            update(groups=[group("g", ["fd00:0::3", "10.244.2.9"], ["10.244.2.2", "10.9.9.9"])]),
            [
                "delete element group-g-ip { 10.244.2.2 }",
                "add element group-g-ip { 10.244.2.9 }",
                "add element group-g-ip6 { fd00::3 }",
            ],
            id="members",
        ),
        pytest.param(
            update(pods=[pod("replica", ["10.244.1.3"], "n/web")]),
            [
                "add element egress-ip { 10.244.1.3 : accept }",
                "add element hairpin-ip { 10.244.1.3 . 10.244.1.3 }",
                "add element ingress-ip { 10.244.1.3 : goto pod-ingress }",
            ],
            id="a replica shares the chain",
        ),
        pytest.param(
            update(pods=[pod("newer", ["10.244.1.2"])]),
            [
                "delete element ingress-ip { 10.244.1.2 }",
                "add element ingress-ip { 10.244.1.2 : accept }",
            ],
            id="a newer pod takes the address",
        ),
        pytest.param(
            update(
                policies=[ingress("n/web", NodePolicyRule(any_peer=True))], removed_groups=["g"]
            ),
            [
                "flush chain policy-ingress-n_web",
                "add rule policy-ingress-n_web accept",
                "delete set group-g-ip",
                "delete set group-g-ip6",
            ],
            id="a policy changes",
        ),
    ],
)
def test_commands_follow_the_change(change: PolicyUpdate, commands: list[str]) -> None:
    assert transactions(change) == [commands]


def test_changes_that_cancel_out_need_no_commands() -> None:
    assert transactions(BASE) == []
    assert transactions(update(complete=True), BASE) == []
    added, removed = group("g", added=["10.0.0.1"]), group("g", removed=["10.0.0.1"])
    assert transactions(update(groups=[added]), update(groups=[removed])) == []


def test_a_large_group_is_staged_before_anything_refers_to_it() -> None:
    """Its sets are filled in transactions of about PORTION_CHARACTERS each, before the rule."""
    members = [f"10.1.{index // 250}.{index % 250}" for index in range(25_000)]
    policy = ingress("n/web", NodePolicyRule(groups=["large"]))
    *staging, commit = transactions(update(policies=[policy], groups=[group("large", members)]))
    assert len(staging) >= 2
    assert max(len("".join(batch)) for batch in staging) < 1.2 * PORTION_CHARACTERS
    assert all(" group-large-" in command for batch in staging for command in batch)
    assert "add rule policy-ingress-n_web ip saddr @group-large-ip accept" in commit
    assert not [command for command in commit if command.startswith("add element")]


def test_text_cannot_inject_commands() -> None:
    text = '1"; flush ruleset\n#'
    ports = [PolicyPort(protocol=text, port=80), PolicyPort(protocol="TCP", name=text)]
    rule = NodePolicyRule(groups=[text], cidrs=[f"fe80::%{text}"], domain_names=[text], ports=ports)
    change = update(
        policies=[egress(text, rule)],
        pods=[pod(text, [f"fe80::1%{text}", "10.244.1.9"], text, **{text: 80})],
        groups=[group(text, [text, f"fe80::1%{text}"])],
    )
    commands = chain(*transactions(change))
    assert not [command for command in commands if "flush ruleset" in command or "#" in command]


def test_a_rule_whose_ports_are_all_invalid_allows_nothing() -> None:
    rule = NodePolicyRule(any_peer=True, ports=[PolicyPort(protocol="TCP", port=70_000)])
    commands = chain(*transactions(update(policies=[ingress("n/web", rule)])))
    assert [line for line in commands if "add rule" in line] == [
        "add rule policy-ingress-n_web jump ports"
    ]
