"""Test whose list of members a cluster follows, and which clusters may be on one list."""

from __future__ import annotations

from typing import Any

import pytest

from holdfast.control.features.federation import reports
from tests.features.federation.clusters import (
    NAMES,
    ORIGINAL_ID,
    RESTORED_ID,
    member,
    report,
    stored,
)

WITHOUT_US = ("eu", "asia", "edge")
FACTS = reports.ClusterFacts(ORIGINAL_ID, ("new.test:6445",))
SOURCES = {
    "the coordinator is copied": ("us", {"eu": report("eu"), "asia": report("asia")}, "eu"),
    "a fellow member is not": ("us", {"asia": report("asia")}, ""),
    "the coordinator keeps its own list": ("eu", {"us": report("us")}, ""),
    "a takeover prevails": ("us", {"eu": report("eu"), "asia": report("asia", "asia", 2)}, "asia"),
    "the old coordinator steps down": ("eu", {"us": report("us", "us", 2)}, "us"),
    "also on a candidate's word": ("eu", {"asia": report("asia", "us", 2)}, "asia"),
    "but not on another member's": ("eu", {"edge": report("edge", "us", 2)}, ""),
    "which cannot take over either": ("us", {"edge": report("edge", "edge", 9)}, ""),
    "two takeovers have one winner": (
        "edge",
        {"asia": report("asia", "asia", 2), "us": report("us", "us", 2)},
        "us",
    ),
    "the new coordinator's own list is preferred": (
        "edge",
        {"us": report("us", "asia", 2), "asia": report("asia", "asia", 2)},
        "asia",
    ),
    "the coordinator can remove": ("us", {"eu": report("eu", names=WITHOUT_US)}, "eu"),
    "nobody else can": ("us", {"eu": report("eu", "asia", 2, WITHOUT_US)}, ""),
    "nor can a restored coordinator": (
        "us",
        {"eu": report("eu", names=WITHOUT_US, cluster_id=RESTORED_ID)},
        "",
    ),
}


@pytest.mark.parametrize(("local", "received", "expected"), SOURCES.values(), ids=SOURCES)
def test_source(local: str, received: Any, expected: str) -> None:
    assert reports.source_of(stored(local), received, ORIGINAL_ID) == expected


def test_a_deposed_coordinator_is_ignored() -> None:
    assert reports.source_of(stored("us", "asia", 2), {"eu": report("eu")}, ORIGINAL_ID) == ""


def test_a_restored_coordinator_catches_up_only_from_a_candidate() -> None:
    outdated, facts = (
        stored("eu", names=("eu", "us", "edge")),
        FACTS._replace(cluster_id=RESTORED_ID),
    )
    assert reports.source_of(outdated, {"edge": report("edge")}, RESTORED_ID) == ""
    assert reports.desired_members(outdated, None, {}, facts)[0].spec.clusterID == ORIGINAL_ID
    assert reports.source_of(outdated, {"us": report("us")}, RESTORED_ID) == "us"
    desired = reports.desired_members(outdated, report("us"), {}, facts)
    assert tuple(cluster.metadata.name for cluster in desired) == NAMES
    assert not reports.report_of(desired, RESTORED_ID).restored


def test_a_member_speaks_only_for_its_own_addresses() -> None:
    sent = report("edge", cluster_id=RESTORED_ID)
    sent.members[1].spec.endpoints[0] = sent.members[3].spec.endpoints[0] = "moved.test:1"
    sent.members[3].spec.mayCoordinate = True
    sent.members[3].spec.podCIDRs[0] = "10.0.0.0/8"
    eu, us, _, edge = reports.desired_members(stored("eu"), None, {"edge": sent}, FACTS)
    expected = member("edge")
    expected.spec.endpoints[0], expected.spec.clusterID = "moved.test:1", RESTORED_ID
    expected.spec.fixedEndpoints = False
    assert (eu.spec.endpoints, us, edge) == (["new.test:6445"], member("us"), expected)


def test_invalid_endpoints_and_replaced_cluster_ids_are_not_adopted() -> None:
    members, sent = stored("us"), report("edge")
    members[3].spec.clusterID = RESTORED_ID
    sent.members[3].spec.endpoints[0] = "unix:1"
    edge = reports.desired_members(members, report("eu"), {"edge": sent}, FACTS)[3]
    assert (edge.spec.endpoints, edge.spec.clusterID) == (["edge.test:6445"], RESTORED_ID)


@pytest.mark.parametrize(
    ("field", "value", "expected"),
    [
        ("podCIDRs", "10.0.128.0/17", 'overlaps the pod range 10.0.0.0/16 of "eu"'),
        ("podCIDRs", "10.100.0.0/24", 'of "us" overlaps the Service range 10.100.0.0/16'),
        ("serviceCIDRs", "10.0.0.0/8", "the Service range 10.0.0.0/8"),
        ("podCIDRs", "10.9.0.1/16", "spec.podCIDRs[0]"),
        ("endpoints", "us.test", "must be HOST:PORT"),
    ],
)
def test_invalid_reports(field: str, value: str, expected: str) -> None:
    sent = report("eu")
    assert reports.report_problem(sent) == ""
    getattr(sent.members[1].spec, field)[0] = value
    assert expected in reports.report_problem(sent)


def test_names_keys_and_the_number_of_members_are_limited() -> None:
    copy = member("eu")
    assert 'under the name "eu"' in reports.conflict(copy, [member("eu")])
    copy.metadata.name = "copy"
    assert 'is the member "eu"' in reports.conflict(copy, [member("eu")])
    assert "32 members" in reports.conflict(member("us"), [member("eu")] * 32)


def test_a_takeover_ignores_absurd_epochs() -> None:
    received = {"us": report("us", "us", 7), "edge": report("edge", "edge", 2**63 - 1)}
    assert reports.highest_rank(report("eu").membership, received) == (7, "us")
