"""Test which failed and unanswered requests count against a release, from HAProxy's lines on."""

from __future__ import annotations

from collections.abc import Sequence

import pytest

from holdfast.api.objects import readiness, rollouts
from holdfast.api.rpc.v1.gateways_pb2 import BackendEndpoint, BackendReference, RouteOwner
from holdfast.control.features.gateway.traffic.finished import finished_requests
from holdfast.gateway.dataplane import RequestTarget
from holdfast.gateway.metrics.access_log import AccessLog
from holdfast.gateway.metrics.aggregator import RequestAggregator
from tests.features.rollouts.releases import AUTO, DEPLOYMENTS, Release, image_of

Request = tuple[str, int]
"""The status with the termination state, and the duration in milliseconds."""
OK, POLL, HANG = ("200:--", 10), ("200:--", 30_000), ("504:sH", 60_000)
ABANDONED, CANCELLED = ("400:CH", 1000), ("400:CH", 200)
GOOD = [OK] * 10
WINDOW = AUTO | {rollouts.ROLLBACK_WINDOW: "15s"}
policies = pytest.mark.parametrize(
    "annotations", [WINDOW, WINDOW | {rollouts.CANARY_STEPS: "50%:20s"}], ids=["window", "canary"]
)


def target_of(token: bytes) -> RequestTarget:
    return RequestTarget(
        RouteOwner(kind="Ingress", namespace="default", name="web"),
        BackendReference(namespace="default", service="web"),
        BackendEndpoint(controller=f"ReplicaSet/{token.decode()}"),
    )


class LoggedTraffic:
    """Sends each revision some requests every second, from a limited number of clients."""

    def __init__(self, release: Release, clients: int = 10_000) -> None:
        self.release, self._clients = release, clients
        self._aggregator = RequestAggregator(target_of, AccessLog(target_of))
        self._open: dict[str, tuple[float, str, Request]] = {}

    async def serve(self, old: Sequence[Request], new: Sequence[Request]) -> None:
        world, ready = self.release.world, filter(readiness.pod_ready, self.release.pods)
        owners = {pod.metadata.ownerReferences[0].name: image_of(pod) for pod in ready}
        for owner, image in owners.items():
            requests = old if image == "web:1" else new
            for number, request in enumerate(requests[: self._clients - len(self._open)]):
                self._open[f"{owner}{world.now}/{number}"] = world.now, owner, request
        for key, (start, owner, (status, ms)) in list(self._open.items()):
            if start + ms / 1000 <= world.now + 1:
                self._aggregator.add([f"{owner} {status}:- {ms} -".encode()], 1)
                del self._open[key]
        targets = {owner: target_of(owner.encode()) for owner in owners}
        waiting = {key: targets[item[1]] for key, item in self._open.items() if item[1] in owners}
        if self._open:
            self._aggregator.set_waiting(waiting, world.now)
        report = self._aggregator.take_report([(target, 1) for target in targets.values()], {})
        for finished in finished_requests(report, world.now + 1):
            world.deliver_requests(finished)
        await world.wait(1)

    async def roll_out(
        self, before: Sequence[Request], old: Sequence[Request], new: Sequence[Request]
    ) -> str:
        """Return why the release has failed, or "" once it has succeeded."""
        for _ in range(40):
            await self.serve(before, ())
        await self.release.update("web:2")
        for _ in range(250):
            await self.serve(old, new)
            if self.release.failure or self.release.status.done:
                return self.release.failure
        raise AssertionError(self.release.status)


@policies
@pytest.mark.parametrize(
    ("old", "new", "reason"),
    [
        pytest.param(GOOD, [HANG] * 10, "in a row", id="hangs"),
        pytest.param([*GOOD, POLL], [HANG] * 10, "in a row", id="hangs-beside-long-polls"),
        pytest.param(GOOD, [*GOOD, HANG, HANG], "errors", id="some-hang"),
        pytest.param(GOOD, [*GOOD, ("504:sH", 10**7)], "still hang", id="no-timeout"),
        pytest.param(GOOD, [ABANDONED] * 10, "errors", id="abandoned"),
        pytest.param(GOOD, [CANCELLED] * 10, "in a row", id="short-deadline"),
        pytest.param(GOOD, [("503:SC", 5)] * 10, "errors", id="refused"),
    ],
)
async def test_a_release_is_blamed(
    annotations: dict[str, str], old: list[Request], new: list[Request], reason: str
) -> None:
    traffic = LoggedTraffic(await Release.create(DEPLOYMENTS, annotations))
    assert reason in await traffic.roll_out(old, old, new)


@policies
@pytest.mark.parametrize(
    ("old", "new"),
    [
        pytest.param([POLL] * 3, [POLL] * 3, id="only-long-polls"),
        pytest.param([*GOOD, POLL], [*GOOD, *[POLL] * 10], id="long-polls-reconnect"),
        pytest.param(GOOD, [*GOOD, POLL], id="new-long-polls"),
        pytest.param([*GOOD, HANG, ABANDONED], [*GOOD, HANG, ABANDONED], id="as-before"),
        pytest.param(GOOD, [*GOOD, *[CANCELLED] * 5], id="cancelled"),
        pytest.param(GOOD, [("503:sC", 1000)] * 10, id="broken-path"),
        pytest.param(GOOD, [("503:RC", 1), ("500:IH", 1)] * 5, id="gateway"),
    ],
)
async def test_a_release_is_not_blamed(
    annotations: dict[str, str], old: list[Request], new: list[Request]
) -> None:
    traffic = LoggedTraffic(await Release.create(DEPLOYMENTS, annotations))
    assert not await traffic.roll_out(old, old, new)


@pytest.mark.parametrize("outcome", ["502:SH", "200:SD"])
async def test_a_release_that_closes_connections_is_blamed(outcome: str) -> None:
    traffic = LoggedTraffic(await Release.create(DEPLOYMENTS, WINDOW))
    assert "errors" in await traffic.roll_out(GOOD, GOOD, [(outcome, 5)] * 10)


@pytest.mark.parametrize("clients", [1, 4])
async def test_a_hang_is_found_although_the_clients_wait_for_each_request(clients: int) -> None:
    traffic = LoggedTraffic(await Release.create(DEPLOYMENTS, WINDOW), clients)
    assert "in a row" in await traffic.roll_out(GOOD, GOOD, [HANG] * 10)


async def test_a_hang_of_both_revisions_is_not_blamed_on_the_canary() -> None:
    annotations = WINDOW | {rollouts.CANARY_STEPS: "50%:20s"}
    traffic = LoggedTraffic(await Release.create(DEPLOYMENTS, annotations))
    assert not await traffic.roll_out(GOOD, [HANG] * 10, [HANG] * 10)
