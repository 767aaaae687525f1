"""Test that each of many simultaneous faults gives one alert and one resolution.

Once all alerts have arrived, the leader is frozen. That is the last fault, and it leaves the
resolutions to another leader.
"""

from __future__ import annotations

import contextlib
import json
import os
import signal
import time
from typing import NamedTuple

import pytest

from holdfast.control.planning.overview.survey import WARM_UP_S
from tests.integration.alerts import faults
from tests.integration.alerts.inboxes import FIRING, RESOLVED, AlertInboxes, inboxes, path_of
from tests.integration.observability.failures import LOST_NODE
from tests.machines.light.disks import small_disk
from tests.machines.light.federations import federated_pair
from tests.support.cluster import Cluster
from tests.support.control_nodes import leader, pid_of
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(1500)]

FIRE_AFTER_S, RESOLVE_AFTER_S = 40, 15
NODE = f"node/{LOST_NODE}"
TEAM_PATHS = sorted([NODE, *(path for path in faults.CAUSES if path.startswith("default/"))])


class FaultsOutcome(NamedTuple):
    """What the receivers have got."""

    admins: AlertInboxes
    team: AlertInboxes
    """The receivers of the namespace "default"."""
    frozen: str
    """The path of the first leader."""
    resolved_early: list[str]
    """What was resolved before any repair."""


def deliveries_are_recorded(lab: Cluster) -> bool:
    """A leader that fails between a delivery and its record cannot avoid a repetition."""
    listed = lab.holdfast("get", "clusteralerts,namespacealerts", "-A", "-o", "json")
    statuses = (item["status"] for item in json.loads(listed)["items"])
    return all(item.get("sent") for status in statuses for item in status.get("deliveries", ()))


@pytest.fixture(scope="module")
def outcome(tmp_path_factory: pytest.TempPathFactory) -> FaultsOutcome:
    directory = tmp_path_factory.mktemp("faults")
    with (
        small_disk(directory / "disk", 64) as disk,
        federated_pair(("--control=3", "--nodes=2"), grace_period_s=15) as pair,
    ):
        lab = pair.east
        faults.prepare(pair, directory, disk)
        delays = f"--fire-after={FIRE_AFTER_S}s", f"--resolve-after={RESOLVE_AFTER_S}s"
        lab.holdfast("alerts", "configure", *delays, "--burst=100", "--allow-cidr=127.0.0.1/32")
        with inboxes(lab) as admins, inboxes(lab, "-n", "default") as team:
            with contextlib.ExitStack() as outages:
                outages.callback(faults.reconnect, pair)
                faults.cause(pair, directory, disk)
                admins.wait_for(FIRING, faults.CAUSES)
                team.wait_for(FIRING, TEAM_PATHS)
                until(lambda: deliveries_are_recorded(lab), "the records", poll_s=3)
                pid = pid_of(lab, name := leader(lab))
                os.kill(pid, signal.SIGSTOP)
                outages.callback(os.kill, pid, signal.SIGCONT)
                time.sleep(WARM_UP_S + 2 * RESOLVE_AFTER_S)  # A false resolution would come now.
                admins.wait_for(FIRING, [frozen := f"machine/{name}"])
                resolved_early = admins.paths(RESOLVED) + team.paths(RESOLVED)
            faults.repair(lab, directory, disk)
            admins.wait_for(RESOLVED, [*faults.CAUSES, frozen])
            team.wait_for(RESOLVED, TEAM_PATHS)
    return FaultsOutcome(admins, team, frozen, resolved_early)


@pytest.mark.parametrize("path", faults.CAUSES)
def test_a_fault_is_sent_once_with_its_cause(outcome: FaultsOutcome, path: str) -> None:
    posted = [alert for alert in outcome.admins.webhook.received if path_of(alert) == path]
    assert [alert.status for alert in posted] == [FIRING, RESOLVED]
    fields = posted[0].fields
    (mail,) = (item for item in outcome.admins.mail.received if item.title == posted[0].title)
    for text in faults.CAUSES[path]:
        assert text in fields["cause"]
        assert text.lower() in mail.text.lower()
    assert fields["step"] and fields["link"] in mail.text


def test_nothing_else_is_sent(outcome: FaultsOutcome) -> None:
    everything = sorted([*faults.CAUSES, outcome.frozen])
    for received, expected in ((outcome.admins, everything), (outcome.team, TEAM_PATHS)):
        assert [
            item.text for item in received.webhook.received if path_of(item) not in expected
        ] == []
        assert received.paths(FIRING) == received.paths(RESOLVED) == expected
        mailed = sorted(item.title for item in received.mail.received)
        assert mailed == sorted(item.title for item in received.webhook.received)


def test_the_next_leader_reports_the_first_and_resolves_nothing(outcome: FaultsOutcome) -> None:
    posted = (item for item in outcome.admins.webhook.received if path_of(item) == outcome.frozen)
    assert next(posted).fields["reason"] == "ControlNodeDown"
    assert outcome.resolved_early == []
