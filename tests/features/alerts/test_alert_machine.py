"""Test the state machine of alerts with scripts, and with a seeded simulation of failures."""

from __future__ import annotations

import random
from collections import Counter, defaultdict
from collections.abc import Callable

import pytest

from holdfast.api.alerts.v1 import alerts_pb2
from holdfast.api.alerts.v1.alerts_pb2 import AlertSpec
from holdfast.api.features.alerts.alerts import RECEIVERS, AnyAlert, AnySilence
from holdfast.control.features.alerts import machine

TICK_S = 10
FIRING, RESOLVED = ("web", "Firing"), ("web", "Resolved")


def problem(name: str = "web", reason: str = "Crash", namespace: str = "shop") -> AlertSpec:
    return AlertSpec(key=name, resource="pods", namespace=namespace, name=name, reason=reason)


class AlertLab:
    """A store, a leader and receivers, in virtual time."""

    def __init__(self, audience: str = "") -> None:
        self.audience = audience
        self.now = self.elected_at = 1_000_000
        self.store: dict[str, AnyAlert] = {}
        self.writes = 0
        self.receivers = {"mail": "mail"}
        self.silences: list[AnySilence] = []
        self.knows_all = True
        self.is_reachable = True

    def evaluate(
        self, problems: list[AlertSpec], commits: Callable[[], bool] = lambda: True
    ) -> None:
        self.now += TICK_S
        inputs = machine.AlertInputs(
            audience=self.audience,
            now=self.now,
            watching_since=self.elected_at,
            problems=problems,
            is_over=lambda _: self.knows_all,
            receivers=self.receivers,
            silences=self.silences,
            settings=alerts_pb2.AlertConfigurationSpec(
                fireAfterSeconds=60, resolveAfterSeconds=120, burst=25
            ),
        )
        for old, new in machine.evaluate([*self.store.values()], inputs):
            if old != new and commits():
                self.writes += 1
                if new is not None:
                    self.store[new.metadata.name] = new
                elif old is not None:
                    del self.store[old.metadata.name]

    def record(self, owed: machine.OwedNotification, uid: str) -> None:
        sent = alerts_pb2.AlertDelivery(receiver=uid, uid=uid, sent=owed.phase)
        machine.mark_sent(self.store[owed.alert.metadata.name], sent)

    def run(self, seconds: int, *problems: AlertSpec) -> list[tuple[str, str]]:
        """Let the problems exist for a time, and return what is sent."""
        sent: list[tuple[str, str]] = []
        for _ in range(seconds // TICK_S):
            self.evaluate([*problems])
            for uid in self.receivers if self.is_reachable else ():
                for owed in machine.owed(self.store.values(), uid):
                    sent.append((owed.alert.spec.name, owed.phase))
                    self.record(owed, uid)
        return sent

    def silence(self, seconds: int, owner: str = "", **fields: str) -> None:
        silence = alerts_pb2.AlertSilence()
        silence.metadata.name, silence.metadata.namespace = "quiet", owner
        silence.spec.endTime.seconds = self.now + seconds
        for field, value in fields.items():
            setattr(silence.spec, field, value)
        self.silences.append(silence)


def test_a_short_problem_leaves_nothing() -> None:
    lab = AlertLab()
    assert lab.run(50, problem()) + lab.run(80) == [] and not lab.store


def test_a_lasting_problem_is_sent_once_and_then_causes_no_writes() -> None:
    lab = AlertLab()
    assert lab.run(70, problem()) == [FIRING]
    assert lab.run(3600, problem(reason="Other")) == [] and lab.writes == 2
    assert lab.run(120) == [] and lab.run(10) == [RESOLVED]


def test_a_flapping_problem_fires_once() -> None:
    lab = AlertLab()
    assert [sent for _ in range(20) for sent in lab.run(20, problem()) + lab.run(40)] == [FIRING]


def test_a_problem_that_keeps_returning_stays_open() -> None:
    lab = AlertLab()
    sent = [sent for _ in range(50) for sent in lab.run(100, problem()) + lab.run(200)]
    assert sent == [FIRING, RESOLVED, FIRING]


def test_nothing_is_resolved_without_knowing_it() -> None:
    lab = AlertLab()
    assert lab.run(70, problem()) + lab.run(20) == [FIRING]
    lab.knows_all = False
    assert lab.run(600) == []
    lab.knows_all, lab.elected_at = True, lab.now
    assert lab.run(110) == [] and lab.run(10) == [RESOLVED]


def test_a_clock_that_is_set_back_delays_nothing_for_long() -> None:
    lab = AlertLab()
    lab.run(10, problem())
    lab.now -= 86400
    assert lab.run(70, problem()) == [FIRING]


def test_a_silence_holds_back_the_beginning_but_not_the_end() -> None:
    lab = AlertLab()
    lab.silence(600, reason="Crash")
    assert lab.run(100, problem()) + lab.run(490, problem(reason="Other")) == []
    assert lab.run(10, problem()) == [FIRING]
    lab.silence(600)
    assert lab.run(130) == [RESOLVED]


@pytest.mark.parametrize(
    ("audience", "owner", "fields", "is_silenced"),
    [
        ("", "", {"namespace": "shop", "resource": "pods", "name": "web"}, True),
        ("", "", {"namespace": "blog"}, False),
        ("", "", {"name": "db"}, False),
        ("", "shop", {}, False),
        ("shop", "shop", {}, True),
        ("shop", "", {"namespace": "shop"}, True),
        ("shop", "", {}, False),
    ],
)
def test_whom_a_silence_covers(
    audience: str, owner: str, fields: dict[str, str], is_silenced: bool
) -> None:
    lab = AlertLab(audience)
    lab.silence(600, owner, **fields)
    assert lab.run(70, problem()) == ([] if is_silenced else [FIRING])


def test_a_failing_receiver_is_reported_only_to_the_others() -> None:
    lab, failing = AlertLab(), AlertSpec(key="a", resource=RECEIVERS.cluster, name="mail")
    assert lab.run(100, failing) == []
    lab.receivers["chat"] = "chat"
    assert lab.run(100, failing) == [("mail", "Firing")]


def test_a_storm_is_bounded_and_hides_no_node() -> None:
    lab, many = AlertLab(), [problem(f"web-{number}") for number in range(400)]
    sent = lab.run(100, *many)
    assert len(sent) == 26 and ("alerts", "Firing") in sent
    assert len(lab.store) == machine.OPEN_MAX + 1
    assert lab.run(70, *many, problem("node", namespace="")) == [("node", "Firing")]
    lab.now += machine.BURST_WINDOW_S
    assert len(lab.run(10, *many)) == 25
    assert len(lab.run(130)) == 52
    lab.now += machine.HISTORY_S
    assert lab.run(10) == [] and not lab.store


def test_a_receiver_that_returns_gets_what_it_missed_in_order() -> None:
    lab = AlertLab()
    lab.is_reachable = False
    for _ in range(2):
        lab.run(70, problem())
        lab.run(300)
    lab.is_reachable = True
    assert lab.run(100) == [FIRING, RESOLVED] * 2


def _episodes(rng: random.Random) -> list[range]:
    """Return the ticks of two long occurrences of a problem."""
    starts = (rng.randrange(50), 300 + rng.randrange(50))
    return [range(start, start + rng.randrange(50, 100)) for start in starts]


@pytest.mark.parametrize("seed", range(20))
def test_simulation(seed: int) -> None:
    """Leaders change and start blind, writes are lost, receivers fail, and problems flap.

    Each occurrence still reaches each receiver once, and its end only when it is over. The only
    repeats are those of a leader that died between sending and recording.
    """
    rng, lab = random.Random(seed), AlertLab()
    lab.receivers["chat"] = "chat"
    episodes = {name: _episodes(rng) for name in "abcd"}
    inbox: dict[tuple[str, str], list[tuple[str, str]]] = defaultdict(list)
    unrecorded, down_until = Counter[tuple[str, str]](), dict.fromkeys(lab.receivers, 0)
    for tick in range(600):
        risk = 0.02 if tick < 480 else 0.0
        if rng.random() < risk:
            lab.elected_at = lab.now
        lab.knows_all = lab.now - lab.elected_at >= 30
        existing = [name for name in episodes if any(tick in ticks for ticks in episodes[name])]
        seen = [name for name in existing if lab.knows_all and rng.random() < 0.8]
        before = {name: a.status.phase for name, a in lab.store.items()}
        lab.evaluate([problem(name, rng.choice("XY")) for name in seen], lambda: rng.random() < 0.8)
        for name, alert in lab.store.items():
            if (before.get(name), alert.status.phase) == ("Firing", "Resolved"):
                assert alert.spec.key not in existing
        for uid in lab.receivers:
            if rng.random() < risk / 2:
                down_until[uid] = tick + rng.randrange(100)
            if tick >= down_until[uid] and (due := machine.owed(lab.store.values(), uid)):
                owed = rng.choice(due)
                inbox[uid, owed.alert.spec.key].append((owed.alert.metadata.name, owed.phase))
                if seed % 2 and rng.random() < 5 * risk:
                    unrecorded[uid, owed.alert.spec.key] += 1
                    lab.elected_at = lab.now
                else:
                    lab.record(owed, uid)
    assert len(inbox) == len(lab.receivers) * len(episodes)
    for key, messages in inbox.items():
        assert [phase for _, phase in dict.fromkeys(messages)] == ["Firing", "Resolved"] * 2
        assert len(messages) == 4 + unrecorded[key]
