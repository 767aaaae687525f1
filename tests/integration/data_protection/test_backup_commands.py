"""Test the `backup` commands with real restic repositories, on a cluster with hollow nodes."""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import json
import shutil
from collections.abc import Iterator
from http.client import HTTPConnection
from pathlib import Path
from typing import Any

import pytest

from holdfast.api import kubeconfig
from holdfast.api.client import Client
from holdfast.api.features.backups import client as service
from tests.cli import objects
from tests.cli.advice import follow_advice
from tests.integration.data_protection.applications import CLAIM, addition
from tests.support.hollow_cluster import HollowCluster, hollow_cluster
from tests.support.manifests import BINDING
from tests.support.ports import free_ports
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(1200)]

WAIT_S = 600


@pytest.fixture(scope="module")
def metrics_port() -> int:
    return free_ports(1)[0]


@pytest.fixture(scope="module")
def shared(tmp_path_factory: pytest.TempPathFactory, metrics_port: int) -> Iterator[HollowCluster]:
    directory = tmp_path_factory.mktemp("backups")
    with hollow_cluster(directory, "--metrics-port", str(metrics_port)) as instance:
        instance.run("apply", "-f", "-", stdin=objects.SECRET)
        viewer = BINDING.format(user="viewer", kind="ClusterRole", role="view")
        instance.run("apply", "-f", "-", stdin=viewer)
        yield instance


@pytest.fixture
def lab(shared: HollowCluster, tmp_path: Path) -> Iterator[HollowCluster]:
    """Yield the cluster with the new repository "main"."""
    (tmp_path / "password").write_text("right")
    shared.run(*addition(tmp_path))
    yield shared
    shared.run("backup", "repository", "remove", "main")
    shared.run("delete", "backups,backupschedules", "--all")


def test_backups_are_found_again_but_only_with_the_password(
    lab: HollowCluster, tmp_path: Path
) -> None:
    lab.run("backup", "create", "first")
    lab.run("backup", "repository", "remove", "main")
    until(lambda: not lab.items("backups"), "the Backup object is removed", WAIT_S)
    (tmp_path / "password").write_text("wrong")
    assert "the password does not open" in lab.refused(*addition(tmp_path))
    assert not lab.items("backuprepositories")
    assert "backup-repository" not in lab.run("get", "secrets", "-A")
    (tmp_path / "password").write_text("right")
    assert "with 1 backup" in lab.run(*addition(tmp_path), "--read-only")
    assert "Completed" in lab.run("backup", "list")
    assert "read-only" in lab.refused("backup", "delete", "first")
    assert "no writable repository" in lab.refused("backup", "create")


def test_a_tenant_reads_only_what_they_may_list(lab: HollowCluster) -> None:
    lab.run("backup", "create", "whole")
    assert "<cluster>" not in lab.run("--as=viewer", "backup", "list")
    assert "whole" not in lab.run("--as=nobody", "backup", "list")
    assert "forbidden" in lab.refused("--as=viewer", "backup", "verify", "whole")

    async def read() -> list[Any]:
        endpoint = kubeconfig.load((lab.kubeconfig,))
        async with Client.connect(endpoint, others=(("impersonate-user", "viewer"),)) as client:
            return [reply async for reply in service.read_objects(client, "whole")]

    replies = asyncio.run(read())
    received = {(item.resource, item.namespace) for reply in replies for item in reply.objects}
    assert {("namespaces", ""), ("serviceaccounts", "default")} <= received
    assert {namespace for _, namespace in received} == {"", "default"}
    assert ("secrets", "default") not in received
    assert "secrets" in {item.resource for item in replies[-1].withheld}


def test_a_team_has_a_schedule_of_its_own(lab: HollowCluster, tmp_path: Path) -> None:
    def user(name: str, role: str = "edit") -> HollowCluster:
        lab.run("user", "add", name, "-n", "shop", f"--role={role}", f"--file={tmp_path / name}")
        return dataclasses.replace(lab, kubeconfig=tmp_path / name, namespace="shop")

    ada, bob, eve = user("ada"), user("bob"), user("eve", "view")
    show, daily = ("backup", "schedule"), ("backup", "schedule", "--cron=@daily")
    assert "must first offer the repository" in ada.refused(*daily, "nightly", "-nshop")
    lab.run("annotate", "namespace", "shop", "holdfast.dev/backup-repository=main")
    assert "no schedule of its own" in ada.refused(*show)
    assert "one backup an hour" in ada.refused(*show, "--cron=* * * * *")
    assert "team-shop created" in ada.run(
        *daily, "nightly", "-nshop", "-l", "a=b", "--before=dump -p word"
    )
    assert "add --replace" in ada.refused(*daily)
    assert "dump -p word" in bob.run(*show) and "dump" not in eve.run(*show)
    for flags in (["--remove"], ["--cron=@weekly", "--replace"], ["-n", "default"]):
        assert "forbidden" in eve.refused(*show, *flags)
    assert "replaced" in ada.run(
        *daily, "--keep=3", "--replace", "-nshop", "-la=b", "--before=dump"
    )
    lab.run("user", "remove", "ada")
    assert "ada, who may no longer" in (answer := bob.attempt("why")).out, answer
    bob.run(*daily, "--keep=3", "--replace")
    assert "kube-system:bob" in bob.run(*show)
    assert "schedule" not in bob.run("why")
    assert "removed" in bob.run(*show, "--remove")
    bob.run(*daily)
    lab.run("delete", "namespace", "shop")
    until(lambda: not lab.items("backupschedules"), "the schedule is deleted", WAIT_S)


def test_the_copy_of_a_site_never_gets_the_hosts_of_its_original(lab: HollowCluster) -> None:
    sites, staging = lab.inside("sites"), lab.inside("sites-staging")
    deploy = ("deploy", "--issuer=cluster-ca", "--timeout=5s")  # No gateway makes a host ready.
    for name in ("blog", "wiki"):
        sites.attempt(*deploy, f"--image={name}:1", f"--host={name}.test", f"--redirect=w.{name}")
    assert "the copy of blog runs" in sites.run("app", "copy", "sites-staging", "-a", "blog")
    assert staging.run("get", "deployments,ingresses", "-oname").split() == ["deployment.apps/blog"]
    assert "described hosts" in staging.attempt(*deploy, "--image=blog:2").err
    assert "blog:2" in staging.run("get", "deployment/blog", "-oyaml")
    sites.attempt("app", "copy", "sites-staging", "-a", "blog", "--host=try.test", "--timeout=1s")
    assert "edit" not in staging.attempt(*deploy, "--image=blog:3", "--host=blog.test").err
    (ingress,) = staging.items("ingresses")
    assert [rule["host"] for rule in ingress["spec"]["rules"]] == ["try.test"]
    assert ingress["spec"]["tls"] == [{"hosts": ["try.test"], "secretName": "blog-tls"}]
    assert "is not a copy" in staging.refused("app", "copy", "sites")
    lab.run("delete", "namespace", "sites", "sites-staging", "--wait=false")


def test_a_schedule_takes_and_expires_backups(lab: HollowCluster, tmp_path: Path) -> None:
    lab.run("backup", "schedule", "often", "--cron=@every 1s", "--keep=1", "-n", "default")
    until(lambda: bool(lab.items("backups")), "a backup is created", WAIT_S)
    first = lab.items("backups")[0]["metadata"]["name"]
    until(lambda: first not in lab.run("get", "backups"), "it has expired", WAIT_S)
    lab.run("backup", "schedule", "often", "--cron=@yearly", "--keep=1", "--replace")
    until(lambda: len(lab.items("backups")) == 1, "only the newest is left", WAIT_S)
    assert len(list(tmp_path.glob("repository/objects/snapshots/*"))) >= 2
    assert "its newest good backup is often-" in lab.run("why", "backupschedule/often")


def test_a_misspelled_schedule_gets_warnings(lab: HollowCluster) -> None:
    schedule = ("backup", "schedule", "typos", "--cron=@yearly", "--namespaces=default,shpo")
    warnings = lab.attempt(*schedule, "--exclude-claim=default/dta").err
    assert 'namespace "shpo" does not exist' in warnings and '"default"' not in warnings
    assert "claim default/dta does not exist" in warnings
    assert "add --replace" in lab.refused(*schedule)


def test_a_restore_warns_of_a_missing_storage_class(lab: HollowCluster) -> None:
    tenant = lab.inside("classes")
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    claim = {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "data"}}
    tenant.run("apply", "-f", "-", stdin=json.dumps(claim | {"spec": spec}))
    lab.run("backup", "create", "classes", "-n", "classes")
    restore = ("restore", "classes", "-n", "classes", "--to-namespace=copy", "--dry-run")
    assert "storage class" not in lab.attempt(*restore).err
    assert '"fast" does not exist' in lab.attempt(*restore, "--storage-class=standard=fast").err


def test_damage_is_found_and_reported(
    lab: HollowCluster, tmp_path: Path, metrics_port: int
) -> None:
    lab.run("backup", "schedule", "rare", "--cron=@yearly")
    lab.run("backup", "create", "victim", "--from-schedule=rare")
    assert "is intact" in lab.run("backup", "verify", "victim")
    packs = sorted(tmp_path.glob("repository/objects/data/*/*"), key=lambda p: p.stat().st_size)
    packs[-1].write_bytes(bytes(packs[-1].stat().st_size))
    assert "is damaged" in lab.refused("backup", "verify", "victim")
    assert "Damaged" in lab.run("backup", "list")
    lab.eventually("BackupDamaged", "get", "backupschedules")
    assert "is damaged" in lab.attempt("why", "backup/victim").out
    assert "backupschedule/rare" in lab.attempt("why", "-A").out
    assert "backupschedule/rare" in lab.attempt("check").out
    with contextlib.closing(HTTPConnection("127.0.0.1", metrics_port)) as connection:
        connection.request("GET", "/metrics")
        metrics = connection.getresponse().read().decode()
    assert 'holdfast_backup_schedule_healthy{schedule="rare"} 0' in metrics


def test_a_vanished_repository_is_not_replaced_by_an_empty_one(
    lab: HollowCluster, tmp_path: Path
) -> None:
    lab.run("backup", "create", "kept", "-n", "default")
    shutil.move(tmp_path / "repository", tmp_path / "unmounted")
    assert "has vanished" in lab.refused("backup", "create", "-n", "default")
    lab.run(
        "patch", "backuprepository/main", "--type=merge", "-p", '{"spec":{"syncPeriodSeconds":1}}'
    )
    until(lambda: "has vanished" in lab.run("backup", "repository", "list"), "a report", WAIT_S)
    assert not (tmp_path / "repository").exists()
    shutil.move(tmp_path / "unmounted", tmp_path / "repository")
    assert "is intact" in lab.run("backup", "verify", "kept")


def test_a_claim_that_cannot_be_read_fails_the_backup_unless_excluded(lab: HollowCluster) -> None:
    tenant, node = lab.inside("claims"), lab.items("nodes")[0]["metadata"]["name"]
    for name, place in (("hollow", node), ("lost", "gone")):
        tenant.run("apply", "-f", "-", stdin=CLAIM.format(name=name, node=place))
        tenant.eventually("Bound", "get", "pvc", name)
    assert "lost" in lab.run("volume", "list", "-n", "claims")
    assert "lost" not in lab.run("volume", "list", "-n", "default")
    create = ("backup", "create", "-n", "claims", "--exclude-claim=claims/lost")
    assert "is hollow, or its agent needs an upgrade" in tenant.refused(*create)
    spec = {"repository": "main", "namespaces": ["claims"], "retrySeconds": 1}
    backup = {"apiVersion": "holdfast.dev/v1", "kind": "Backup", "metadata": {"name": "lost"}}
    tenant.run("annotate", "pvc/hollow", "holdfast.dev/backup=false")
    lab.apply(backup | {"spec": spec})
    lab.run("wait", "backup/lost", "--for=condition=Failed", f"--timeout={WAIT_S}s")
    assert "cannot save claim claims/lost" in lab.run("describe", "backup/lost")
    assert "0 claims" in tenant.run(*create)
    lab.run("backup", "delete", "lost")
    tenant.run("delete", "pvc", "--all")


def test_a_repository_gets_only_credentials_that_work(lab: HollowCluster, tmp_path: Path) -> None:
    secret = ("secret/backup-repository-main", "-n", "kube-system")
    lab.run("delete", "backuprepository/main")
    lab.run(*addition(tmp_path))
    lab.run("patch", *secret, "-p", '{"stringData":{"password":"old"}}')
    lab.eventually("holdfast backup repository add main", "why", "-A")
    (tmp_path / "password").write_text("wrong")
    assert "the password does not open" in lab.refused(*addition(tmp_path))
    assert lab.run("get", *secret, "-o", "jsonpath={.data.password}") == "b2xk"
    (tmp_path / "password").write_text("right")
    lab.run(*addition(tmp_path))
    lab.run("backup", "create", "after")
    assert lab.run("get", "secrets", "-A", "-o", "name").count("backup-repository") == 1
    search = ("restore", "after", "--or-earlier", "--only=secret/absent")
    assert "has no secrets/absent" in lab.refused(*search)


def test_a_shipped_crd_returns_with_its_objects_and_changes(lab: HollowCluster) -> None:
    crd = "crd/grpcroutes.gateway.networking.k8s.io"
    route = (
        "{apiVersion: gateway.networking.k8s.io/v1, kind: GRPCRoute, metadata: {name: a}, spec: {}}"
    )
    lab.apply(route)
    lab.run("label", crd, "clusterrole/view", "edited=yes")
    lab.run("backup", "create", "before")
    lab.run("delete", crd, "clusterrole/view")
    lab.run("backup", "create", "later")
    follow_advice(lab, "CustomResourcesLost", "cluster restore-builtins")
    follow_advice(lab, "CustomResourcesLost", "restore")
    until(lambda: "grpcroutes" not in lab.run("why", "-A"), "the problem's end", WAIT_S)
    lab.eventually("/view", "get", "clusterroles", "-o", "name")
    lab.run("restore", "before", "--only=clusterrole/view", "--yes")
    assert lab.run("get", crd, "clusterrole/view", "--show-labels").count("edited=yes") == 2
    lab.run("delete", "grpcroute/a")


def test_no_repository_is_created_where_a_mount_is_missing(
    lab: HollowCluster, tmp_path: Path
) -> None:
    (password := tmp_path / "other").write_text("right")
    addition = ("backup", "repository", "add", "nas", str(tmp_path / "nas/backups"))
    assert "mount the file system" in lab.refused(*addition, f"--password-file={password}")
    assert not (tmp_path / "nas").exists()


def test_a_restored_schedule_resumes_as_advised(lab: HollowCluster) -> None:
    lab.run("backup", "schedule", "lost", "--cron=@every 24h")
    lab.run("backup", "create", "before")
    lab.run("delete", "backupschedule/lost")
    lab.run("restore", "before", "--only=backupschedules", "--yes")
    follow_advice(lab, "ScheduleNotResumed", "backup resume")
    lab.eventually("UpToDate", "get", "backupschedules", "-o", "json")
