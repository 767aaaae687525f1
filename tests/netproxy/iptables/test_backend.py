"""Test that the iptables backend applies minimal updates and repairs changes made by others."""

from __future__ import annotations

from dataclasses import replace

import pytest

from holdfast.netproxy.filters import ApplyResult, FilterError
from holdfast.netproxy.forwarding import Forwarding, ServiceEndpoint, ServicePort
from holdfast.netproxy.iptables.backend import IptablesFilter
from tests.netproxy.iptables.examples import example_forwarding
from tests.support.fake_iptables import FakeIptables

FOREIGN = "*nat\n:HOLDFASTISH - [0:0]\n-A HOLDFASTISH -j RETURN\nCOMMIT\n"


def without_target(forwarding: Forwarding, name: str, target: ServiceEndpoint) -> Forwarding:
    def remove_target(port: ServicePort) -> ServicePort:
        targets = tuple(endpoint for endpoint in port.targets if endpoint != target)
        return replace(port, targets=targets) if port.name == name else port

    return replace(forwarding, ports=tuple(map(remove_target, forwarding.ports)))


async def test_removing_an_endpoint_rewrites_one_chain_and_deletes_one() -> None:
    fake = FakeIptables()
    backend = IptablesFilter(fake)
    await backend.apply(example_forwarding())
    reduced = without_target(
        example_forwarding(), "default/web", ServiceEndpoint("10.244.1.6", 8080)
    )
    assert await backend.apply(reduced) == ApplyResult(written=1, deleted=1)
    assert "*filter" not in fake.transactions[-1]
    assert "10.244.1.6" not in fake.print("nat")


async def test_no_command_runs_without_a_change() -> None:
    fake = FakeIptables()
    backend = IptablesFilter(fake)
    await backend.apply(example_forwarding())
    assert await backend.apply(example_forwarding()) == ApplyResult()
    assert len(fake.transactions) == 1


async def test_restart_adopts_existing_rules() -> None:
    fake = FakeIptables()
    await IptablesFilter(fake).apply(example_forwarding())
    assert await IptablesFilter(fake).apply(example_forwarding()) == ApplyResult()


async def test_order_of_the_input_does_not_matter() -> None:
    fake = FakeIptables()
    backend = IptablesFilter(fake)
    await backend.apply(example_forwarding())
    shuffled = replace(example_forwarding(), ports=tuple(reversed(example_forwarding().ports)))
    assert await backend.apply(shuffled) == ApplyResult()


@pytest.mark.parametrize(
    "damage",
    [
        '*nat\n-D POSTROUTING -m comment --comment "holdfast: leaving" -j HOLDFAST-POSTROUTING\n',
        "*nat\n-I HOLDFAST-MARK -j RETURN\n",
        "*nat\n:HOLDFAST-SERVICES - [0:0]\n",
        "*filter\n:HOLDFAST-STRAY - [0:0]\n-I FORWARD -j HOLDFAST-STRAY\n",
        "*filter\n-I FORWARD -m comment --comment"
        ' "holdfast: what nobody serves, what is ours" -j HOLDFAST-FORWARD\n',
    ],
)
async def test_external_changes_are_repaired(damage: str) -> None:
    fake = FakeIptables()
    backend = IptablesFilter(fake)
    await backend.apply(example_forwarding())
    before = fake.print("nat"), fake.print("filter")
    await fake.restore(f"{damage}COMMIT\n")
    assert (fake.print("nat"), fake.print("filter")) != before
    backend.forget()
    await backend.apply(example_forwarding())
    assert (fake.print("nat"), fake.print("filter")) == before


async def test_missing_rules_are_reported_without_being_restored() -> None:
    fake = FakeIptables()
    backend = IptablesFilter(fake)
    no_services = replace(example_forwarding(), ports=())
    assert "nat: no chain HOLDFAST-SERVICES" in await backend.absent(no_services)
    await backend.apply(example_forwarding())
    assert await backend.absent(no_services) == []
    jump = next(line for line in fake.print("nat").splitlines() if "-j HOLDFAST-POST" in line)
    await fake.restore(f"*nat\n{jump.replace('-A ', '-D ', 1)}\nCOMMIT\n")
    assert await backend.absent(no_services) == [f"nat: no rule {jump}"]
    assert jump not in fake.print("nat")


async def test_removal_keeps_foreign_rules() -> None:
    fake = FakeIptables()
    await fake.restore(FOREIGN)
    before = fake.print("nat"), fake.print("filter")
    backend = IptablesFilter(fake)
    await backend.apply(example_forwarding())
    await backend.remove()
    assert (fake.print("nat"), fake.print("filter")) == before


class FailingTool(FakeIptables):
    """A fake iptables whose first transaction fails after it has changed one of two tables."""

    def __init__(self) -> None:
        super().__init__()
        self.failing = True

    async def restore(self, transaction: str) -> None:
        if self.failing:
            self.failing = False
            half = transaction.partition("COMMIT\n")[0] + "COMMIT\n"
            await super().restore(half)
            raise FilterError("line 7 failed")
        await super().restore(transaction)


async def test_rules_are_read_again_after_a_failure() -> None:
    fake = FailingTool()
    backend = IptablesFilter(fake)
    with pytest.raises(FilterError):
        await backend.apply(example_forwarding())
    await backend.apply(example_forwarding())
    reference = FakeIptables()
    await IptablesFilter(reference).apply(example_forwarding())
    assert fake.print("nat") == reference.print("nat")
    assert fake.print("filter") == reference.print("filter")


@pytest.mark.parametrize(
    ("transaction", "message"),
    [
        ("*nat\n:HOLDFAST-A - [0:0]\n-A HOLDFAST-A -j HOLDFAST-B\nCOMMIT\n", "does not exist"),
        ("*nat\n-A HOLDFAST-A -j RETURN\nCOMMIT\n", "no chain"),
        (
            "*nat\n:HOLDFAST-A - [0:0]\n-A HOLDFAST-A -j RETURN\n-X HOLDFAST-A\nCOMMIT\n",
            "not empty",
        ),
        (
            "*nat\n:HOLDFAST-A - [0:0]\n-I OUTPUT -j HOLDFAST-A\n-X HOLDFAST-A\nCOMMIT\n",
            "used by OUTPUT",
        ),
        (
            "*nat\n:HOLDFAST-A - [0:0]\n-A HOLDFAST-A -j HOLDFAST-A\n"
            "-I OUTPUT -j HOLDFAST-A\nCOMMIT\n",
            "loop",
        ),
        ("*nat\n-I PREROUTING -j MASQUERADE --random-fully\nCOMMIT\n", "reached from PREROUTING"),
        (f"*nat\n:HOLDFAST-{'A' * 20} - [0:0]\nCOMMIT\n", "longer"),
        ("*nat\n-D OUTPUT -j RETURN\nCOMMIT\n", "failed"),
        ("*nat\n", "COMMIT expected"),
        ("*mangle\nCOMMIT\n", "mangle"),
    ],
)
async def test_the_fake_is_strict(transaction: str, message: str) -> None:
    fake = FakeIptables()
    before = fake.print("nat")
    with pytest.raises(FilterError, match=message):
        await fake.restore(transaction)
    assert fake.print("nat") == before
