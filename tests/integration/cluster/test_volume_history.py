"""Test built-in volumes on a real node, after the cluster or a directory has gone back in time."""

from __future__ import annotations

import json
import re
import shutil

import pytest

from tests.support.cluster import HOLDFAST, Cluster, cluster
from tests.support.manifests import NOTES, READ_NOTE, WRITE_NOTE
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(600)]

WAIT_S = 120


def problems(lab: Cluster) -> dict[str, dict]:
    rows = json.loads(lab.holdfast("why", "-A", "-o", "json")).get("problems", ())
    return {row["problem"]["reason"]: row["problem"] for row in rows}


def wait_for_problem(lab: Cluster, reason: str) -> dict:
    return until(lambda: problems(lab).get(reason), reason, WAIT_S, 3)


def test_a_forgotten_volume_is_adopted_and_a_replaced_one_is_reported() -> None:
    with cluster() as lab:
        control, snapshot = lab.data_dir / "control", lab.data_dir.with_name("snapshot")
        lab.holdfast("up", "--detach")
        lab.holdfast("down")
        shutil.copytree(control, snapshot, symlinks=True)
        lab.holdfast("up", "--detach")
        lab.holdfast("apply", "-f", "-", "--wait", stdin=NOTES)
        lab.holdfast(*WRITE_NOTE)
        lab.holdfast("down")
        shutil.rmtree(control)
        snapshot.rename(control)
        lab.holdfast("up", "--detach")
        lab.holdfast("apply", "-f", "-", "--wait", stdin=NOTES)
        lab.refused(*READ_NOTE)

        (command,) = wait_for_problem(lab, "VolumeForgotten")["steps"][0]["lines"]
        assert re.search(r"Forgotten +default/data-notes-0", lab.holdfast("volume", "list"))
        empty = lab.holdfast(*command.split()[1:]).split()[-1]
        until(lambda: lab.attempt(HOLDFAST, *READ_NOTE).stdout == "kept\n", "the note", WAIT_S, 1)
        assert "VolumeForgotten" not in problems(lab)

        adopted = command.split()[3]
        assert "forgotten or released" in lab.refused("volume", "discard", adopted, "--yes")
        assert "--yes" in lab.refused("volume", "discard", empty)
        lab.holdfast("volume", "discard", empty, "--yes")
        (directory,) = lab.data_dir.glob("nodes/*/volumes/pvc-*")
        assert [path.name for path in directory.iterdir()] == ["note"]

        assert "VolumeReplaced" not in lab.holdfast("get", "events")
        shutil.copytree(directory.rename(directory.with_name("old")), directory)
        wait_for_problem(lab, "VolumeReplaced")
        assert "StateDiverged" not in lab.holdfast("describe", "nodes")
        logs = "".join(path.read_text() for path in lab.data_dir.glob("logs/*.log"))
        assert "watch is stale" not in logs
        assert "Traceback" not in logs
