"""CloudNativePG fails over without losing a committed row, and recovers to a point in time."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from holdfast.runtime.images.archive import LayerEntry
from tests.clients.addons import builds
from tests.clients.addons.clusters import TEST_TIMEOUT_S, AddonCluster, addon_cluster, until
from tests.integration.data_protection.storage_servers import s3_server
from tests.machines.light.public_images import Recipe
from tests.suites import ROOT
from tests.support.cluster import NODE_ADDRESS

pytestmark = [pytest.mark.integration, pytest.mark.timeout(TEST_TIMEOUT_S)]

MODULE = "github.com/cloudnative-pg/cloudnative-pg"
RECIPES = {
    "postgresql": Recipe(packages=("postgresql",)),
    "barman": Recipe(
        packages=("postgresql", "barman-cli-cloud"),
        environment={"PYTHONPYCACHEPREFIX": "/run/pycache"},  # The packages have no bytecode.
    ),
}
GUIDE = ROOT / "docs/guides/application-data.md"
DATABASE = """
apiVersion: postgresql.cnpg.io/v1
kind: Cluster
metadata: {name: db}
spec:
  instances: 2
  imageName: %(image)s
  postgresUID: 999
  postgresGID: 999
  postgresql:
    parameters: {jit: "off"}  # the image has no LLVM
    synchronous: {method: any, number: 1}
  probes:
    liveness: {timeoutSeconds: 30, failureThreshold: 10}
    readiness: {timeoutSeconds: 30}
  storage: {size: 1Gi}
---
apiVersion: v1
kind: Pod
metadata: {name: client}
spec:
  terminationGracePeriodSeconds: 1
  containers:
  - name: client
    image: %(image)s
    command: [sh, -c, '%(writer)s']
    env:
    - {name: PGCONNECT_TIMEOUT, value: "10"}
    - name: URI
      valueFrom:
        secretKeyRef: {name: db-app, key: uri}
"""
WRITER = (
    'until psql "$URI" -qc "CREATE TABLE IF NOT EXISTS numbers (n int)"; do sleep 1; done; '
    "while sleep 0.5; do n=$((n + 1)); "
    'timeout 30 psql "$URI" -qc "INSERT INTO numbers VALUES ($n)" && echo "committed $n"; done'
)
"""A script that inserts rows through the Service `db-rw`, and logs those that were committed."""
ROWS_PER_PRIMARY = 10


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[AddonCluster]:
    with _operator_cluster("postgresql", tmp_path) as cluster:
        yield cluster


@contextlib.contextmanager
def _operator_cluster(recipe: str, tmp_path: Path) -> Iterator[AddonCluster]:
    # The operator looks for its own program under the name of each architecture it supports.
    link = LayerEntry(f"operator/manager_{builds.architecture()}", link="/manager")
    images = builds.image("cloudnative-pg", f"{MODULE}/cmd/manager", "/manager", link)
    images["postgresql"] = builds.archive(recipe, RECIPES[recipe])
    source = builds.source(MODULE)
    version = source.name.partition("@v")[2]
    with addon_cluster(images, tmp_path) as cluster:
        cluster.apply((source / f"releases/cnpg-{version}.yaml").read_text())
        cluster.wait_for_deployments()
        yield cluster


def test_a_failover_loses_no_committed_row(cluster: AddonCluster) -> None:
    cluster.apply_when_admitted(DATABASE % {"image": _postgresql_image(), "writer": WRITER})
    cluster.wait("jsonpath={.status.readyInstances}=2", "cluster/db")
    cluster.wait("condition=Ready", "cluster/db", "pod/client")
    _wait_for_commits(cluster)

    old_primary = cluster.get("cluster/db")["status"]["currentPrimary"]
    cluster.kubectl("delete", "pod", old_primary, "--grace-period=1")
    until(
        lambda: cluster.get("cluster/db")["status"]["currentPrimary"] != old_primary,
        "a replica is promoted",
    )
    _wait_for_commits(cluster)
    committed = _committed_rows(cluster)
    assert committed <= _stored_rows(cluster, "service/db-rw")

    # The old primary returns with its volume, and follows the new one.
    cluster.wait("create", f"pod/{old_primary}")
    cluster.wait("condition=Ready", f"pod/{old_primary}", "cluster/db")
    assert _query(cluster, old_primary, "SELECT pg_is_in_recovery()") == ["t"]
    until(lambda: committed <= _stored_rows(cluster, old_primary), "the old primary catches up")


def test_recovery_to_a_point_in_time_as_the_guide_describes(tmp_path: Path) -> None:
    with (
        _operator_cluster("barman", tmp_path) as cluster,
        s3_server(tmp_path / "s3", NODE_ADDRESS, cluster.host.entering) as storage,
    ):
        endpoint = storage.url.removeprefix("s3:").removesuffix("/backups/cluster")
        for name, value in zip(("key-id", "secret-key"), storage.credentials.values(), strict=True):
            (tmp_path / name).write_bytes(value)
        files = (f"--from-file={tmp_path / name}" for name in ("key-id", "secret-key"))
        cluster.kubectl("create", "secret", "generic", "archive", *files)
        cluster.apply_when_admitted(_from_guide("database.yaml", endpoint))
        cluster.wait("condition=Ready", "cluster/db")
        cluster.wait("condition=LastBackupSucceeded", "cluster/db")

        # These rows are in no base backup, so only the archived log can bring them back.
        _query(cluster, "db-1", "CREATE TABLE numbers AS SELECT generate_series(1, 3) AS n")
        now = """SELECT to_char(now() AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS.US"Z"')"""
        (target,) = _query(cluster, "db-1", now)
        _query(cluster, "db-1", "DELETE FROM numbers WHERE n < 3; INSERT INTO numbers VALUES (4)")
        (segment,) = _query(cluster, "db-1", "SELECT pg_walfile_name(pg_switch_wal())")
        archived = f"SELECT last_archived_wal >= '{segment}' FROM pg_stat_archiver"
        until(lambda: _query(cluster, "db-1", archived) == ["t"], "the log is archived")

        cluster.apply(_from_guide("recovered.yaml", endpoint, target))
        cluster.wait("condition=Ready", "cluster/recovered")
        assert _stored_rows(cluster, "service/recovered-rw") == {"1", "2", "3"}
        assert _stored_rows(cluster, "service/db-rw") == {"3", "4"}
        assert cluster.get("secret/recovered-app")["data"]["uri"]


def _from_guide(file: str, endpoint: str, target_time: str = "") -> str:
    """Return a manifest of the guide, with this test's server, time and image."""
    text = GUIDE.read_text().partition(f"```yaml\n# {file}\n")[2].partition("```")[0]
    documents = list(yaml.safe_load_all(text.replace("https://s3.example.com", endpoint)))
    spec = documents[0]["spec"]
    spec |= {"imageName": _postgresql_image("barman"), "postgresUID": 999, "postgresGID": 999}
    spec["postgresql"] = {"parameters": {"jit": "off"}}
    spec["probes"] = {  # as in DATABASE, for a busy machine
        "liveness": {"timeoutSeconds": 30, "failureThreshold": 10},
        "readiness": {"timeoutSeconds": 30},
    }
    if target_time:
        spec["bootstrap"]["recovery"]["recoveryTarget"]["targetTime"] = target_time
    return yaml.safe_dump_all(documents)


def _postgresql_image(recipe: str = "postgresql") -> str:
    """Return the image's name. The operator takes PostgreSQL's major version from the tag."""
    content = builds.archive(recipe, RECIPES[recipe]).read_bytes()
    match = re.search(rb"usr/lib/postgresql/(\d+)/bin", content)
    assert match
    return f"ghcr.io/cloudnative-pg/postgresql:{match[1].decode()}"


def _wait_for_commits(cluster: AddonCluster) -> None:
    wanted = len(_committed_rows(cluster)) + ROWS_PER_PRIMARY
    until(lambda: len(_committed_rows(cluster)) >= wanted, "the client commits rows")


def _committed_rows(cluster: AddonCluster) -> set[str]:
    return set(re.findall(r"^committed (\d+)$", cluster.kubectl("logs", "client"), re.MULTILINE))


def _stored_rows(cluster: AddonCluster, instance: str) -> set[str]:
    return set(_query(cluster, instance, "SELECT n FROM numbers"))


def _query(cluster: AddonCluster, instance: str, statement: str) -> list[str]:
    psql = ("psql", "--dbname=app", "--no-align", "--tuples-only", f"--command={statement}")
    return cluster.kubectl("exec", instance, "--container=postgres", "--", *psql).split()
