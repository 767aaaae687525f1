"""Promise I21: which backups count as good, and that no other one displaces them."""

from __future__ import annotations

from typing import Any

import click
import pytest

from holdfast.api.backups.v1.backups_pb2 import Backup, BackupRetention, BackupSpec
from holdfast.api.features.backups import backup_retention, backups
from holdfast.cli.features.backups import specs
from holdfast.control.features.backups import hooks, team_rules
from tests.support.backup_objects import SNAPSHOT, backup, finish
from tests.support.world import World

CHANGED = "files changed while they were read"


def taken(position: int, torn: str = "") -> Backup:
    """Return a backup of the namespaces a and b, in which those in `torn` are inconsistent."""
    volumes = [
        {"namespace": name, "claim": "db", "snapshot": SNAPSHOT}
        | ({"warning": CHANGED} if name in torn else {"pointInTime": True})
        for name in "ab"
    ]
    return backup(str(position), position + 1, namespaces=["a", "b"], volumes=volumes)


@pytest.mark.parametrize(
    ("volume", "shown"),
    [
        ({"pointInTime": True}, "Completed"),
        ({"pointInTime": True, "warning": "too many sparse files"}, "Completed"),
        ({"warning": CHANGED, "hook": "dump"}, "Completed"),
        ({"warning": CHANGED}, "Inconsistent"),
    ],
)
def test_a_volume_must_be_of_one_moment_or_prepared(volume: dict[str, Any], shown: str) -> None:
    result = backup("nightly", volumes=[volume])
    assert (backups.shown_phase(result), backups.is_good(result)) == (shown, shown == "Completed")
    assert backups.is_usable(result)


def test_pods_may_be_paused_unless_the_spec_forbids_it() -> None:
    assert backups.pause_limit_s(BackupSpec()) == 30
    assert backups.pause_limit_s(backup("b", spec={"maxPauseSeconds": 0}).spec) == 0


@pytest.mark.parametrize(
    ("torn", "kept"),
    [
        (["", "", "", "a", "a", "a", "a"], [1, 2, 5, 6]),
        (["a", "a", "a", "", ""], [3, 4]),
        (["a", "a", "a", "a"], [2, 3]),
        (["a", "a", "ab", "ab", "ab"], [1, 3, 4]),
    ],
)
def test_other_backups_displace_no_good_one_and_are_bounded(
    torn: list[str], kept: list[int]
) -> None:
    history = [taken(position, names) for position, names in enumerate(torn)]
    expired = backup_retention.apply(BackupRetention(count=2), history, 100).expired
    assert [int(item.metadata.name) for item in history if item not in expired] == kept


def test_the_newest_good_backup_outlives_its_age_limit_beside_newer_ones() -> None:
    history = [taken(0), taken(1), taken(2, "a"), taken(3, "a")]
    expired = backup_retention.apply(BackupRetention(maxAgeSeconds=10), history, 100).expired
    assert [item.metadata.name for item in expired] == ["0", "2"]


async def test_a_teams_other_backups_displace_no_good_one() -> None:
    def tear(item: Backup) -> None:
        item.status.volumes.add(claim="db", warning=CHANGED)

    world, labels = await World().boot(), {backups.TEAM_LABEL: "default"}
    names = [f"old-{number}" for number in range(backups.TEAM_KEPT_MAX + 2)]
    for name in names:
        metadata = {"name": name, "labels": labels}
        await world.create(backups.BACKUPS, {"metadata": metadata, "spec": {"repository": "main"}})
    await finish(world)
    for name in names[1:]:
        await world.change(backups.BACKUPS, name, tear, "status")
    displaced = team_rules.displaced_by(world.cache, Backup(metadata={"labels": labels}))
    assert [entry.key.name for entry in displaced] == ["old-1"]


@pytest.mark.parametrize(
    ("stage", "pods", "claim", "expected"),
    [
        ("before", ["db"], "rows", "dump"),
        ("after", ["db"], "rows", ""),
        ("before", ["db"], "uploads", ""),
        ("before", ["db"], "shared", ""),
        ("before", ["db", "web"], "shared", "dump"),
    ],
)
async def test_a_hook_counts_only_if_it_ran_in_the_pods_that_write(
    stage: str, pods: list[str], claim: str, expected: str
) -> None:
    world = await World().boot()
    for name, claims in (("db", ("rows", "shared")), ("web", ("uploads", "shared"))):
        volumes = [{"name": each, "persistentVolumeClaim": {"claimName": each}} for each in claims]
        spec = {"containers": [{"name": "main", "image": "app"}], "volumes": volumes}
        await world.create(
            "pods", {"metadata": {"name": name, "namespace": "default"}, "spec": spec}
        )
        await world.change("pods", name, lambda p: setattr(p.status, "phase", "Running"), "status")
    spec = {"namespaces": ["default"], "hooks": [{"name": "dump", stage: ["true"]}]}
    running = backup("b", spec=spec, hooks=[{"name": "dump", "pods": pods, "state": "Prepared"}])
    assert hooks.covering(world.cache, running, "default", claim) == expected


@pytest.mark.parametrize("text", ["dump && sync", "dump >/data/dump", "dump\nsync"])
def test_a_hook_that_would_run_only_in_part_is_refused(text: str) -> None:
    with pytest.raises(click.UsageError, match="without a shell") as refusal:
        specs.split_command("--before", text)
    advised = refusal.value.message.partition("the command ")[2]
    assert specs.split_command("--before", advised) == ["sh", "-ec", text]
    assert specs.split_command("--before", r'sql -c="a; \"b\"" \;') == ["sql", '-c=a; "b"', ";"]
