"""Test the filters for inventories that describe several clusters."""

import pytest
import yaml

from tests.ansible.plugins import ANSIBLE, load

clusters = load("filter/clusters.py")
inventories = load("filter/inventories.py")

ONE = {"control": ["a"], "nodes": ["a", "b"], "gateway": []}
EXAMPLE = yaml.safe_load((ANSIBLE / "inventory-federation.yaml").read_text())
GROUPS = {name: list(group["hosts"]) for name, group in EXAMPLE.items() if "hosts" in group}
HOSTVARS = {
    host: group["vars"] | variables
    for name, group in EXAMPLE.items()
    if name.startswith(clusters.PREFIX)
    for host, variables in group["hosts"].items()
}


def test_an_inventory_without_cluster_groups_is_unchanged():
    assert clusters.cluster_group(ONE, "") == "all"
    assert clusters.of_cluster(ONE, "") == ONE
    assert clusters.RANGES == inventories.RANGES


def test_the_example_has_two_valid_clusters():
    west = clusters.of_cluster(GROUPS | {"gateway": ["east-2"]}, "west")
    assert west == {"control": ["west-1"], "nodes": ["west-1", "west-2"]}
    assert inventories.inventory_mistake(west, HOSTVARS) == ""
    assert clusters.federation_mistake(GROUPS, HOSTVARS, "west") == ""


@pytest.mark.parametrize(
    ("groups", "chosen", "message"),
    [
        (GROUPS, "", "several clusters .east, west."),
        (GROUPS, "north", 'no cluster "north"; it has east, west'),
        (ONE, "north", 'no cluster "north"'),
        (GROUPS | {"nodes": ["stray"]}, "east", "stray is in 0 groups"),
        (GROUPS | {"holdfast_cluster_b": ["east-1"]}, "east", "east-1 is in 2 groups"),
        (GROUPS | {"holdfast_cluster_B": []}, "east", "lower-case"),
    ],
)
def test_no_play_runs_unless_one_cluster_is_chosen(groups, chosen, message):
    with pytest.raises(ValueError, match=message):
        clusters.cluster_group(groups, chosen)


def test_overlapping_ranges_are_refused():
    defaults = {host: {} for host in HOSTVARS}
    assert "10.96.0.0/16 of east overlaps" in clusters.federation_mistake(GROUPS, defaults, "")


def plan_for(east, west, preferred=""):
    known = {"east": east, "west": west}
    listed = [{"name": name, "host": f"{name}-1", "known": known[name]} for name in known]
    return clusters.federation_plan(listed, preferred)


def member(name, coordinator="east", epoch=1, federation="f"):
    membership = {"federationID": federation, "coordinator": coordinator, "epoch": epoch}
    return [{"metadata": {"name": name}, "spec": {"membership": membership}}]


@pytest.mark.parametrize(
    ("east", "west", "preferred", "coordinator", "outside"),
    [
        ([], [], "", "east", ["east", "west"]),
        ([], [], "west", "west", ["east", "west"]),
        (member("east"), [], "west", "east", ["west"]),
        (member("east"), member("west", "west", 2), "", "west", []),
    ],
)
def test_an_existing_federation_keeps_its_coordinator(east, west, preferred, coordinator, outside):
    plan = plan_for(east, west, preferred)
    assert plan == {"host": f"{coordinator}-1", "outside": outside, "mistake": ""}


@pytest.mark.parametrize(
    ("east", "west", "message"),
    [
        (member("east"), member("west", federation="g"), "different federations"),
        ([], member("west"), "east, is not a member"),
        (member("east"), member("other"), 'with the name "other"'),
    ],
)
def test_a_foreign_federation_is_left_alone(east, west, message):
    assert message in plan_for(east, west)["mistake"]


def test_only_differing_labels_are_set():
    members = [{"metadata": {"name": "east", "labels": {"tier": "1"}}}]
    assert clusters.label_changes(members, "east", {"tier": 1, "region": "eu"}) == ["region=eu"]


@pytest.mark.parametrize(
    ("paths", "message"),
    [(["/mnt/backups"], ""), ("/mnt", "a list"), (["/mnt/a b"], "a list"), (["/home/b"], "cannot")],
)
def test_backup_directories_must_suit_the_unit(paths, message):
    hostvars = {"a": {"ansible_host": "192.0.2.1", "holdfast_backup_directories": paths}}
    mistake = inventories.inventory_mistake({"control": ["a"]}, hostvars)
    assert message in mistake
    assert bool(mistake) == bool(message)
