"""Test netproxy's sync loop on fake iptables: batching, retries, repairs and the snapshot."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest
from google.protobuf.message import Message

from holdfast.netproxy import agent as agent_module
from holdfast.netproxy import snapshot
from holdfast.netproxy.agent import ProxyAgent
from holdfast.netproxy.cluster_state import ENDPOINT_SLICES, SERVICES
from holdfast.netproxy.config import NetproxyConfig
from holdfast.netproxy.filters import ApplyResult, FilterError
from holdfast.netproxy.forwarding import Forwarding
from holdfast.netproxy.iptables.backend import IptablesFilter
from holdfast.netproxy.routes import kernel, neighbours, sysctls, tunnel
from holdfast.netproxy.routes.desired import KernelRoute
from tests.netproxy.builders import endpoints, service
from tests.support.async_waiting import until
from tests.support.fake_iptables import FakeIptables


class SlowFilter(IptablesFilter):
    """A packet filter that is slow and fails its first `failures` updates.

    `steps` holds the start time of each update.
    """

    def __init__(self, fake: FakeIptables, failures: int = 0) -> None:
        super().__init__(fake)
        self.failures = failures
        self.steps: list[float] = []
        self.busy = False

    async def apply(self, wanted: Forwarding) -> ApplyResult:
        assert not self.busy, "two updates must not overlap"
        self.busy = True
        self.steps.append(asyncio.get_running_loop().time())
        await asyncio.sleep(0.01)
        self.busy = False
        if self.failures:
            self.failures -= 1
            raise FilterError("line 3 failed")
        return await super().apply(wanted)


@pytest.fixture
def no_kernel(monkeypatch: pytest.MonkeyPatch) -> list[frozenset[KernelRoute]]:
    """Stub out routes, sysctls and the tunnel, so that these tests do not need root.

    Return a list that receives the set of routes of each sync.
    """
    recorded: list[frozenset[KernelRoute]] = []

    async def apply(wanted: frozenset[KernelRoute]) -> list[str]:
        recorded.append(wanted)
        return []

    async def apply_tunnel(*_plans: object) -> list[str]:
        return []

    async def prepare(_families: object) -> list[str]:
        return []

    async def hold(_addresses: frozenset[str], _node_ip: str) -> bool:
        return False

    def open_localhost(_marker: Path) -> list[str]:
        return []

    monkeypatch.setattr(kernel, "apply", apply)
    monkeypatch.setattr(tunnel, "apply", apply_tunnel)
    monkeypatch.setattr(sysctls, "prepare", prepare)
    monkeypatch.setattr(neighbours, "hold", hold)
    monkeypatch.setattr(sysctls, "open_localhost", open_localhost)
    return recorded


@asynccontextmanager
async def running(agent: ProxyAgent) -> AsyncIterator[None]:
    task = asyncio.create_task(agent.run())
    try:
        yield
    finally:
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)


def make_agent(tmp_path: Path, packet_filter: IptablesFilter) -> ProxyAgent:
    """Return an agent that has one Service in its snapshot and no control plane."""
    config = NetproxyConfig(
        "n1", tmp_path, tmp_path / "credentials", node_ip="192.168.7.1", dns_address=""
    )
    objects: list[tuple[str, Message]] = [
        (SERVICES, service("web", "10.96.1.1")),
        (ENDPOINT_SLICES, endpoints("web", "10.244.1.1")),
    ]
    snapshot.save(tmp_path / "netproxy.snapshot", objects)
    return ProxyAgent(config, packet_filter)


async def wait_for_rule(fake: FakeIptables, text: str) -> None:
    await until(lambda: text in fake.print("nat"))


async def test_the_last_state_is_served_without_a_control_plane(
    tmp_path: Path, no_kernel: list[frozenset[KernelRoute]]
) -> None:
    fake = FakeIptables()
    agent = make_agent(tmp_path, SlowFilter(fake))
    async with running(agent):
        async with asyncio.timeout(30):
            await agent.ready.wait()
        assert "10.244.1.1:8080" in fake.print("nat")
        assert no_kernel == [frozenset({KernelRoute("10.96.0.0/16", source="192.168.7.1")})]
    assert "10.244.1.1:8080" in fake.print("nat"), "stopping leaves the rules"


async def test_nothing_is_touched_before_the_whole_state_is_known(
    tmp_path: Path, no_kernel: list[frozenset[KernelRoute]]
) -> None:
    fake = FakeIptables()
    agent = make_agent(tmp_path, SlowFilter(fake))
    (tmp_path / "netproxy.snapshot").unlink()
    async with running(agent):
        agent.state.put(SERVICES, service("web", "10.96.1.1"))
        agent._wake()
        await asyncio.sleep(0.05)
        assert fake.transactions == []
        assert no_kernel == []


async def test_single_change_is_applied_immediately_and_a_burst_is_batched(
    tmp_path: Path, no_kernel: list[frozenset[KernelRoute]], monkeypatch: pytest.MonkeyPatch
) -> None:
    gap_s = 2.0
    monkeypatch.setattr(agent_module, "GAP_S", gap_s)
    fake = FakeIptables()
    slow = SlowFilter(fake)
    agent = make_agent(tmp_path, slow)
    loop = asyncio.get_running_loop()
    async with running(agent):
        await agent.ready.wait()
        await asyncio.sleep(gap_s * 1.2)
        started = loop.time()
        agent.state.put(ENDPOINT_SLICES, endpoints("web", "10.244.1.2"))
        agent._wake()
        await wait_for_rule(fake, "10.244.1.2:8080")
        assert loop.time() - started < gap_s
        steps_before = len(slow.steps)
        for host in range(3, 30):
            agent.state.put(ENDPOINT_SLICES, endpoints("web", f"10.244.1.{host}"))
            agent._wake()
            await asyncio.sleep(0.001)
        await wait_for_rule(fake, "10.244.1.29:8080")
        assert len(slow.steps) - steps_before <= 2


async def test_a_failed_step_is_tried_again(
    tmp_path: Path, no_kernel: list[frozenset[KernelRoute]], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(agent_module, "RETRY_MIN_S", 0.01)
    fake = FakeIptables()
    slow = SlowFilter(fake, failures=3)
    agent = make_agent(tmp_path, slow)
    async with running(agent):
        async with asyncio.timeout(30):
            await agent.ready.wait()
    assert len(slow.steps) == 4


async def test_periodic_check_repairs_flushed_rules(
    tmp_path: Path, no_kernel: list[frozenset[KernelRoute]], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(agent_module, "CHECK_S", 0.05)
    fake = FakeIptables()
    agent = make_agent(tmp_path, SlowFilter(fake))
    async with running(agent):
        await agent.ready.wait()
        for chains in fake.tables.values():
            for rules in chains.values():
                rules.clear()
        await wait_for_rule(fake, "10.244.1.1:8080")
        await until(lambda: len(no_kernel) > 1)


async def test_changes_are_saved_to_the_snapshot(
    tmp_path: Path, no_kernel: list[frozenset[KernelRoute]], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(agent_module, "SNAPSHOT_GAP_S", 0.01)
    agent = make_agent(tmp_path, SlowFilter(FakeIptables()))
    async with running(agent):
        await agent.ready.wait()
        agent.state.put(SERVICES, service("new", "10.96.1.2"))
        agent._wake()
        await until(lambda: len(snapshot.load(tmp_path / "netproxy.snapshot") or []) == 3)
