"""Test `apply --server-side`: field ownership, conflicts and migration from client-side apply.

The fixtures come from tests/cli/conftest.py. `local_cluster` is the shared test cluster, with a
namespace for this module. `files` is an empty working directory.
"""

from __future__ import annotations

import json
from pathlib import Path

from tests.cli import objects
from tests.support.hollow_cluster import HollowCluster


def data(cluster: HollowCluster, name: str) -> object:
    return json.loads(cluster.run("get", "cm", name, "-o", "jsonpath={.data}"))


def test_field_manager_owns_the_fields_that_it_applies(
    local_cluster: HollowCluster, files: Path
) -> None:
    (files / "s.yaml").write_text(objects.config("s1"))
    applied = local_cluster.run("apply", "--server-side", "-f", "s.yaml")
    assert applied == "configmap/s1 serverside-applied\n"
    (files / "other.yaml").write_text(objects.config("s1").replace("color: red", "size: big"))
    local_cluster.run("apply", "--server-side", "--field-manager=other", "-f", "other.yaml")
    assert data(local_cluster, "s1") == {"color": "red", "size": "big"}
    config_map = json.loads(
        local_cluster.run("get", "cm", "s1", "-o", "json", "--show-managed-fields")
    )
    owners = {
        entry["manager"]: entry["fieldsV1"] for entry in config_map["metadata"]["managedFields"]
    }
    assert owners == {
        "kubectl": {"f:data": {"f:color": {}}},
        "other": {"f:data": {"f:size": {}}},
    }
    (files / "s.yaml").write_text(objects.config("s1").replace("color: red", "shape: round"))
    local_cluster.run("apply", "--server-side", "-f", "s.yaml")
    assert data(local_cluster, "s1") == {"shape": "round", "size": "big"}


def test_conflict_error_suggests_force_conflicts(local_cluster: HollowCluster, files: Path) -> None:
    (files / "c.yaml").write_text(objects.config("s2"))
    local_cluster.run("apply", "--server-side", "--field-manager=first", "-f", "c.yaml")
    (files / "c.yaml").write_text(objects.config("s2", "blue"))
    refused = local_cluster.attempt("apply", "--server-side", "-f", "c.yaml")
    assert refused.code == 1
    assert 'Apply failed with 1 conflict: conflict with "first": .data.color' in refused.err
    assert "--force-conflicts" in refused.err
    assert data(local_cluster, "s2") == {"color": "red"}
    local_cluster.run("apply", "--server-side", "--force-conflicts", "-f", "c.yaml")
    assert data(local_cluster, "s2") == {"color": "blue"}


def test_fields_of_a_client_side_apply_are_taken_over(
    local_cluster: HollowCluster, files: Path
) -> None:
    (files / "t.yaml").write_text(objects.config("s3"))
    local_cluster.run("apply", "-f", "t.yaml")
    local_cluster.run("patch", "cm", "s3", "-p", '{"data":{"other":"kept"}}')
    (files / "t.yaml").write_text(objects.config("s3").replace("color: red", "size: big"))
    local_cluster.run("apply", "--server-side", "-f", "t.yaml")
    assert data(local_cluster, "s3") == {"other": "kept", "size": "big"}


def test_a_dry_run_changes_nothing(local_cluster: HollowCluster, files: Path) -> None:
    (files / "d.yaml").write_text(objects.config("s4"))
    output = local_cluster.run("apply", "--server-side", "--dry-run=server", "-f", "d.yaml")
    assert output == "configmap/s4 serverside-applied (server dry run)\n"
    assert local_cluster.attempt("get", "cm", "s4").code == 1


def test_incompatible_flags(local_cluster: HollowCluster, files: Path) -> None:
    (files / "f.yaml").write_text(objects.config("s5"))
    for flags in (
        ("--force-conflicts",),
        ("--server-side", "--dry-run=client"),
        ("--server-side", "--prune", "--all"),
    ):
        assert local_cluster.attempt("apply", "-f", "f.yaml", *flags).code == 2
