"""How long a command waits for the release that it has requested, and what it shows meanwhile."""

import pytest

from holdfast.api.applications.v1.applications_pb2 import ApplicationRelease, ApplicationService
from holdfast.api.rpc.v1.log_search_pb2 import LogLine
from holdfast.api.rpc.v1.resources_pb2 import WaitResult
from holdfast.applications.commands.releases.follower import (
    LIVE_S,
    FollowGoal,
    has_reached,
    patience_s,
)
from holdfast.applications.commands.releases.release_display import unseen_lines
from holdfast.applications.commands.releases.release_text import state_of
from holdfast.applications.model.records import ReleasePhase
from tests.support.releases import Shop, services


async def test_a_timeout_as_short_as_the_watch_does_not_end_it():
    shop = await Shop.create()
    await shop.deploy(services())
    await shop.world.wait(1)
    (release,) = shop.releases
    assert release.status.phase == ReleasePhase.WATCHING

    await shop.world.wait(patience_s(release, timeout_s=5))

    assert shop.phases == [ReleasePhase.SUCCEEDED]


@pytest.mark.parametrize(("timeout_s", "expected_s"), [(5, 5), (300, 330), (600, 630)])
def test_a_timeout_that_is_also_the_deadline_waits_for_the_rollback(timeout_s, expected_s):
    release = ApplicationRelease()
    release.status.phase = ReleasePhase.RELEASING
    release.status.steps.add()
    assert patience_s(release, timeout_s) == expected_s


@pytest.mark.parametrize(
    ("phase", "message", "phase_s", "goals"),
    [
        (ReleasePhase.RESOLVING, "", 99, ""),
        (ReleasePhase.RELEASING, "", 99, "Begun"),
        (ReleasePhase.WATCHING, "", LIVE_S - 1, "Begun"),
        (ReleasePhase.WATCHING, "", LIVE_S, "Begun Live"),
        (ReleasePhase.WATCHING, "a pod has restarted", 99, "Begun"),
        (ReleasePhase.ROLLING_BACK, "", 99, ""),
        (ReleasePhase.FAILED, "", 0, "Begun Live Ended"),
    ],
)
def test_no_command_returns_early_from_a_release_that_is_in_doubt(phase, message, phase_s, goals):
    release = ApplicationRelease()
    release.status.phase, release.status.message = phase, message
    release.status.number = int(phase != ReleasePhase.RESOLVING)
    reached = [goal for goal in FollowGoal if has_reached(goal, release, phase_s, is_blocked=False)]
    assert reached == goals.split()


def test_a_log_that_is_read_again_repeats_no_line_and_loses_none():
    texts = [(1, b"a"), (2, b"b"), (2, b"b"), (2, b"c"), (3, b"\x1b[2Jd")]
    lines = [LogLine(time_ns=time_ns, text=text) for time_ns, text in texts]
    first, printed = unseen_lines(lines[:2], (0, 0), (0, 0))
    rest, _ = unseen_lines(lines, (0, 0), printed)
    assert (first, rest[:2]) == (["a", "b"], ["b", "c"]) and "\x1b" not in rest[2]


@pytest.mark.parametrize(
    ("code", "waited_s", "state"),
    [
        ("Starting", 0, "starting"),
        ("Starting", 99, "the reason"),
        ("Initializing", 99, "starting"),
        ("WaitingForDependency", 0, "waiting for db"),
        ("ProbeNotPassed", 0, "the reason"),
    ],
)
def test_a_line_has_details_only_if_something_may_be_wrong(code, waited_s, state):
    service = ApplicationService(name="web", dependsOn=[{"name": "db"}])
    result = WaitResult(reason="pod web-1: the reason", reason_code=code, pod="web-1")
    assert state_of(service, result, waited_s) == state


def test_a_line_has_the_words_of_the_compose_file():
    reason = "pod db-1: container db runs, and has not passed its readiness probe yet"
    result = WaitResult(reason=reason, reason_code="Starting", pod="db-1")
    state = state_of(ApplicationService(name="db"), result, 99)
    assert state == "runs, and has not passed its health check yet"
