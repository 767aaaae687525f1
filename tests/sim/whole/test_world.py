"""Test the simulation's virtual clock and network: drift, pauses, crashes and faulty links.

`VirtualClock` is the virtual clock, and a host is a simulated process on it.
`whole=True` sends a message as on a TCP stream.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Iterator

import pytest

from tests.sim.streams import Streams
from tests.sim.whole.network import LinkQuality, Network
from tests.sim.whole.world import VirtualClock


@pytest.fixture
def world() -> Iterator[VirtualClock]:
    instance = VirtualClock(Streams(1))
    yield instance
    instance.close()


async def _tick(world: VirtualClock, ticks: list[float], every_s: float) -> None:
    while True:
        await asyncio.sleep(every_s)
        ticks.append(round(world.now, 3))


def test_time_jumps_to_the_next_timer(world: VirtualClock) -> None:
    ticks: list[float] = []
    world.spawn(world.host("one"), _tick(world, ticks, 100.0))
    world.run(350.0)
    assert ticks == [100.0, 200.0, 300.0]
    assert world.now == 350.0


def test_a_fast_clock_fires_timers_more_often(world: VirtualClock) -> None:
    slow: list[float] = []
    fast: list[float] = []
    world.spawn(world.host("slow", 1.0), _tick(world, slow, 1.0))
    world.spawn(world.host("fast", 2.0), _tick(world, fast, 1.0))
    world.run(10.5)
    assert (len(slow), len(fast)) == (10, 20)


def test_timers_of_a_paused_host_fire_late(world: VirtualClock) -> None:
    ticks: list[float] = []
    host = world.host("one")
    world.spawn(host, _tick(world, ticks, 1.0))
    world.after(1.5, lambda: host.pause(True))
    world.after(5.5, lambda: host.pause(False))
    world.run(7.0)
    assert ticks == [1.0, 5.5, 6.5]


def test_a_crash_skips_finally_blocks(world: VirtualClock) -> None:
    log: list[str] = []

    async def work() -> None:
        try:
            await asyncio.sleep(1.0)
        finally:
            log.append("cleaned up")

    host = world.host("one")
    world.spawn(host, work())
    world.after(0.5, lambda: world.kill(host))
    world.run(3.0)
    assert log == []


def test_an_exception_in_a_spawned_task_ends_the_run(world: VirtualClock) -> None:
    async def fail() -> None:
        raise ValueError("wrong")

    world.spawn(world.host("one"), fail())
    with pytest.raises(ValueError, match="wrong"):
        world.run(1.0)


def test_there_are_no_threads(world: VirtualClock) -> None:
    async def work() -> None:
        await asyncio.to_thread(print)

    world.spawn(world.host("one"), work())
    with pytest.raises(RuntimeError, match="no threads"):
        world.run(1.0)


def _arrivals(link_quality: LinkQuality, cut: list[tuple[int, int]], as_stream: bool) -> list[int]:
    world = VirtualClock(Streams(3))
    network = Network(world, Counter())
    network.link_quality = link_quality
    network.cut(cut)
    arrived: list[int] = []
    for number in range(200):
        network.carry(1, 2, lambda n=number: arrived.append(n), whole=as_stream)
    world.run(60.0)
    return arrived


def test_a_healthy_link_delivers_everything_in_order() -> None:
    assert _arrivals(LinkQuality(), [], as_stream=False) == [*range(200)]


def test_a_faulty_link_drops_repeats_and_reorders_messages() -> None:
    link_quality = LinkQuality(loss=0.2, duplicate=0.2, overtake=0.3)
    arrived = _arrivals(link_quality, [], as_stream=False)
    assert set(arrived) < {*range(200)}
    assert len(arrived) > len(set(arrived))
    assert arrived != sorted(arrived)


def test_a_stream_stays_ordered_on_a_faulty_link() -> None:
    arrived = _arrivals(LinkQuality(duplicate=0.5, overtake=0.5), [], as_stream=True)
    assert arrived == [*range(200)]


def test_a_link_is_cut_one_way() -> None:
    assert _arrivals(LinkQuality(), [(1, 2)], as_stream=False) == []
    assert len(_arrivals(LinkQuality(), [(2, 1)], as_stream=False)) == 200
