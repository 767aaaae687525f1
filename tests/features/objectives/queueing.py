"""A seeded queueing simulation of one workload behind a round-robin gateway, in virtual time.

Requests arrive at random, whatever the pods do. Each pod has a queue and a few workers. A new pod
takes a while to become ready, and a report reaches the scaler a second late, as in a cluster.
"""

from __future__ import annotations

import heapq
import itertools
import random
from collections import Counter, defaultdict
from collections.abc import Callable
from dataclasses import dataclass, field

from holdfast.control.features.objectives.policy import PolicyInput, ScalingPolicy, ScalingReason
from holdfast.control.sessions.request_metrics import FinishedRequests, SeriesLabels

START_S = 2
LATENCY_MS = 250
ALLOWED = 0.01


@dataclass
class Application:
    """How pods answer. Each finishes `workers / service_s` requests a second at most."""

    workers: int = 1
    service_s: float = 0.04
    slow_share: float = 0.0
    """The share of requests that wait a second for something else."""
    error_share: float = 0.0
    pauses_every_s: int = 0
    """If set, all pods stand still for a second this often."""
    sheds_after_s: float = 30.0
    """A request that would queue for longer fails at once."""


@dataclass
class QueueingModel:
    """The pods and their requests. `rate` gives the requests per second at each second."""

    rate: Callable[[int], float]
    application: Application = field(default_factory=Application)
    replicas: int = 2
    seed: int = 1

    def __post_init__(self) -> None:
        self.rng = random.Random(self.seed)
        self.second = self.total = self.bad = 0
        self.history: list[int] = []
        self._pods = [(0, [0.0] * self.application.workers) for _ in range(self.replicas)]
        self._finished: dict[int, Counter[int]] = defaultdict(Counter)  # -1 is an error

    @property
    def ready(self) -> int:
        return sum(ready_at <= self.second for ready_at, _ in self._pods)

    @property
    def attainment(self) -> float:
        return 1 - self.bad / self.total

    @property
    def reversals(self) -> int:
        """Return how often the replica count changed its direction."""
        steps = [b > a for a, b in itertools.pairwise(self.history) if a != b]
        return sum(a != b for a, b in itertools.pairwise(steps))

    def advance(self, epoch: float, labels: SeriesLabels) -> FinishedRequests:
        """Simulate one second, and return the report on the second before it."""
        app, rng, now = self.application, self.rng, self.second
        del self._pods[self.replicas :]
        while len(self._pods) < self.replicas:
            self._pods.append((now + START_S, [0.0] * app.workers))
        if app.pauses_every_s and now % app.pauses_every_s == app.pauses_every_s - 1:
            for _, workers in self._pods:
                workers[:] = [max(now, free_at) + 1 for free_at in workers]
        at, ready, rate = float(now), self.ready, self.rate(now)
        while rate and (at := at + rng.expovariate(rate)) < now + 1:
            workers = self._pods[self.total % ready][1]
            self.total += 1
            end, duration_ms = at, -1
            if workers[0] - at < app.sheds_after_s and rng.random() >= app.error_share:
                service_s = app.service_s * rng.uniform(0.5, 1.5)
                end = max(at, workers[0]) + service_s
                heapq.heapreplace(workers, end)
                end += rng.random() < app.slow_share
                duration_ms = int((end - at) * 1000)
            self.bad += not 0 <= duration_ms <= LATENCY_MS
            self._finished[int(end)][duration_ms] += 1
        self.history.append(self.replicas)
        self.second += 1
        report = self._finished.pop(now - 1, Counter())
        failed = report.pop(-1, 0)
        return FinishedRequests(labels, epoch + now - 1, epoch + now, report, failed)


class PolicyRun:
    """A model that a `ScalingPolicy` scales. `overrides` replaces fields of the policy's input."""

    def __init__(self, model: QueueingModel, capacity: float = 0.0) -> None:
        self.model = model
        self.policy = ScalingPolicy(ALLOWED, capacity, "1")
        self.reasons: list[ScalingReason] = []

    def run(self, seconds: int, **overrides: object) -> QueueingModel:
        model, epoch = self.model, 1_000_000
        for _ in range(seconds):
            if (report := model.advance(epoch, SeriesLabels())).total:
                self.policy.traffic.add(report, LATENCY_MS)
            state = PolicyInput(
                now=epoch + model.second,
                replicas=model.replicas,
                ready=model.ready,
                minimum=1,
                maximum=100,
                revision="1",
                is_rolling_out=False,
                incomplete="",
                spare_budget=0.75 * ALLOWED * model.total - model.bad,
            )._replace(**overrides)  # type: ignore[arg-type]
            recommendation = self.policy.recommend(state)
            model.replicas = min(max(recommendation.replicas, state.minimum), state.maximum)
            self.reasons.append(recommendation.reason)
        return model
