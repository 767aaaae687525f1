"""Test eviction thresholds and signals, and the node conditions that result from them."""

from __future__ import annotations

import pytest

from holdfast.node.__main__ import build_config, command
from holdfast.node.eviction import manager, pressure, thresholds
from holdfast.node.eviction.pressure import (
    DISK,
    MEMORY,
    PROCESSES,
    PressureState,
    SignalObservation,
)
from holdfast.node.eviction.thresholds import EvictionSignal, EvictionThreshold, ThresholdValue
from holdfast.node.stats.cgroup_stats import CgroupReader, MemoryHeadroom

MIB, GIB = 1 << 20, 1 << 30


def test_the_defaults_are_the_kubelets_and_one_for_processes():
    by_signal = {
        threshold.signal: threshold for threshold in thresholds.default_settings().thresholds
    }
    assert by_signal[EvictionSignal.MEMORY] == EvictionThreshold(
        EvictionSignal.MEMORY, ThresholdValue(100 * MIB)
    )
    assert by_signal[EvictionSignal.PODS_MEMORY].minimum == ThresholdValue(100 * MIB)
    assert by_signal[EvictionSignal.NODE_DISK].minimum.resolve(1000) == 100
    assert by_signal[EvictionSignal.IMAGE_DISK].minimum.resolve(1000) == 150
    assert by_signal[EvictionSignal.NODE_INODES].minimum.resolve(1000) == 50
    assert by_signal[EvictionSignal.PROCESSES].minimum.resolve(1000) == 20


def test_soft_thresholds_and_reclaims():
    soft, *_ = thresholds.parse(
        "", "memory.available<1.5Gi", "memory.available=1m30s", "memory.available=10%"
    )
    assert soft.minimum.resolve(0) == 3 * GIB // 2
    assert soft.grace_s == 90
    assert soft.reclaim.resolve(50) == 5
    assert thresholds.parse("memory.available<0%,nodefs.available<100%") == ()


@pytest.mark.parametrize(
    ("flags", "message"),
    [
        (["--eviction-hard", "memory.available"], "--eviction-hard.*write SIGNAL<VALUE"),
        (["--eviction-hard", "memory.free<1Gi"], 'memory.free": there is no such signal'),
        (["--eviction-hard", "memory.available<much"], 'much" is not a quantity'),
        (["--eviction-hard", "memory.available<101%"], "at most 100%"),
        (["--eviction-hard", "memory.available<0"], "must be positive"),
        (["--eviction-soft", "memory.available<1Gi"], "--eviction-soft-grace-period"),
        (["--eviction-soft-grace-period", "pid.available=long"], '"long" is not a duration'),
        (["--eviction-minimum-reclaim", "pid.available=-1"], "--eviction-minimum-reclaim"),
        (["--eviction-pressure-transition-period=-5s"], "transition-period.*negative"),
    ],
)
def test_invalid_flags_are_named_in_the_error(flags, message):
    with pytest.raises(ValueError, match=message):
        build_config(command.parse(flags))


HARD = EvictionThreshold(EvictionSignal.MEMORY, ThresholdValue(100), reclaim=ThresholdValue(50))
SOFT = EvictionThreshold(EvictionSignal.NODE_DISK, ThresholdValue(200), grace_s=30)


def _evaluate(before, now, memory=1000, disk=1000, hold_s=60):
    """Return the pressure state that follows `before`, given the available memory and disk.

    `hold_s` is the pressure transition period. In the result, `due` holds the thresholds that
    require an eviction, and `conditions` maps each active condition to its message and the time at
    which it was last observed.
    """
    observed = {
        EvictionSignal.MEMORY: SignalObservation(memory, 1000),
        EvictionSignal.NODE_DISK: SignalObservation(disk, 1000),
    }
    return pressure.evaluate((SOFT, HARD), observed, before, hold_s, now)


def test_hard_threshold_applies_until_the_minimum_reclaim_is_met():
    state = _evaluate(PressureState(), 0, memory=100)
    assert state == PressureState()
    state = _evaluate(state, 1, memory=99)
    assert state.due == (HARD,)
    # Messages round amounts down to whole KiB, so 99 and 100 bytes both appear as 0.
    assert state.conditions == {MEMORY: ("memory.available is 0, less than 0", 1)}
    state = _evaluate(state, 2, memory=149)
    assert state.due == (HARD,)
    state = _evaluate(state, 3, memory=150)
    assert state.due == ()
    assert _evaluate(state, 4, memory=149).due == ()


def test_soft_threshold_grace_period_restarts_after_recovery():
    state = _evaluate(PressureState(), 0, disk=199)
    assert (state.due, [*state.conditions]) == ((), [DISK])
    state = _evaluate(_evaluate(state, 20), 29, disk=199)
    assert _evaluate(state, 58, disk=199).due == ()
    assert _evaluate(state, 59, disk=1).due == (SOFT,)
    assert _evaluate(state, 59, disk=1, memory=1).due == (HARD, SOFT)


def test_conditions_persist_for_the_transition_period():
    state = _evaluate(PressureState(), 0, disk=0)
    assert DISK in _evaluate(state, 59).conditions
    assert _evaluate(state, 60).conditions == {}
    assert _evaluate(_evaluate(state, 0, disk=0, hold_s=0), 1, hold_s=0).conditions == {}


def test_a_condition_ends_soon_unless_it_keeps_returning():
    settings, state, now, lengths = thresholds.default_settings(), PressureState(), 0, []

    def step(state, available):
        observed = {EvictionSignal.NODE_DISK: SignalObservation(available, 1000)}
        periods = settings.transition_s, now, settings.first_transition_s
        return pressure.evaluate(settings.thresholds, observed, state, *periods)

    for pause_s in (0, 1, 1, 1, 1, 1, 1, 3600):
        began_at = now = now + pause_s
        state = step(step(state, 0), 0)
        while state.conditions:
            now += 1
            state = step(state, 1000)
        lengths.append(now - began_at)
    assert lengths == [10, 20, 40, 80, 160, 240, 240, 10]


def test_a_condition_says_when_its_shortage_is_over():
    short = _evaluate(PressureState(), 0, disk=0)
    assert _evaluate(short, 9).conditions == short.conditions
    over = _evaluate(short, 10)
    assert over.conditions[DISK][0] == "the shortage is over, and the condition ends within 1m0s"
    assert _evaluate(over, 11, disk=0).conditions[DISK][0] == short.conditions[DISK][0]


def test_low_memory_is_polled_more_often():
    for available, wait_s in (
        (1 << 40, pressure.PLENTIFUL_S),
        (300, pressure.USUAL_S),
        (299, pressure.SCARCE_S),
    ):
        observed = {
            EvictionSignal.MEMORY: SignalObservation(available, 1000),
            EvictionSignal.NODE_DISK: SignalObservation(0, 1),
        }
        assert pressure.next_poll_s((SOFT, HARD), observed) == wait_s


def test_signals_are_read_from_the_host(tmp_path):
    group = tmp_path / "memory" / "pods"
    group.mkdir(parents=True)
    files = {
        "memory.limit_in_bytes": "1000",
        "memory.usage_in_bytes": "900",
        "memory.stat": "active_file 1\ntotal_inactive_file 100\ntotal_active_file 200\n",
    }
    for name, text in files.items():
        (group / name).write_text(text)
    groups = CgroupReader(tmp_path, 1)
    assert groups.headroom("pods") == MemoryHeadroom(400, 1000)
    observations = {
        **manager.observe_memory(groups, "pods"),
        **manager.disks_and_pids(tmp_path, None),
    }
    assert observations[EvictionSignal.PODS_MEMORY] == (400, 1000)
    assert observations.keys() >= {
        EvictionSignal.MEMORY,
        EvictionSignal.PROCESSES,
        EvictionSignal.NODE_DISK,
    }
    assert EvictionSignal.IMAGE_DISK not in observations
    assert all(
        0 < observation.available < observation.capacity for observation in observations.values()
    )
    (group / "memory.limit_in_bytes").write_text("9223372036854771712")
    assert groups.headroom("pods") is None
    (tmp_path / "all").mkdir()
    for name, text in {"max": "max", "current": "5", "stat": "inactive_file 1"}.items():
        (tmp_path / "all" / f"memory.{name}").write_text(text)
    assert CgroupReader(tmp_path, 2).headroom("all") is None
    (tmp_path / "all" / "memory.max").write_text("10")
    assert CgroupReader(tmp_path, 2).headroom("all") == MemoryHeadroom(6, 10)


def test_each_signal_has_its_condition():
    assert set(pressure.CONDITIONS) == set(EvictionSignal)
    assert pressure.CONDITIONS[EvictionSignal.PROCESSES] == PROCESSES
