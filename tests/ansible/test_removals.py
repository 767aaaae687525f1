"""Test the Ansible filters that validate a request to remove machines from a cluster."""

import importlib.util
from pathlib import Path

import pytest

PLUGIN = Path(__file__).parents[2] / "ansible/plugins/filter/removals.py"
_spec = importlib.util.spec_from_file_location("removals", PLUGIN)
removals = importlib.util.module_from_spec(_spec)
_spec.loader.exec_module(removals)

GROUPS = {"control": ["c1", "c2"], "nodes": ["n1", "c2"]}


@pytest.mark.parametrize(
    ("leaving", "why"),
    [
        ("n1", ""),
        ("n1,c2", ""),
        ("", "specify the machines"),
        ("n1,n9", 'no machine "n9"'),
        ("c1,c2", "no control node would be left"),
    ],
)
def test_invalid_removals_are_rejected_with_a_reason(leaving, why):
    mistake = removals.removal_mistake(GROUPS, leaving)
    assert why in mistake
    assert bool(why) == bool(mistake)


def test_remaining_control_nodes():
    assert removals.staying(GROUPS, "n1,c1") == ["c2"]


@pytest.mark.parametrize(
    ("more", "leave", "drains_first"),
    [
        (["--timeout=5m", "--force"], ["--timeout=5m", "--force"], False),
        (["--timeout=2h"], [], True),
        (["--grace-period", 5], [], True),
        (["--move-volumes"], [], True),
    ],
)
def test_the_flags_that_leave_lacks_go_to_a_drain(more, leave, drains_first):
    given = [*removals.IMPLIED, *more]
    flags = removals.removal_flags(given, True, False, False)
    assert (flags["leave"], flags["drain"]) == (leave, [*map(str, given)] if drains_first else [])
    assert removals.removal_flags(given, False, True, True)["leave"] == ["--delete-data"]
