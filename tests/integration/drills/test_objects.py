"""Objects are deleted with `--all`, backups stop, and a backup is restored on a new cluster."""

from __future__ import annotations

import contextlib
import http.client
import json
import shlex
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest

from tests.integration.drills.drill import REPORT_S, Drill, DrillOutcome
from tests.integration.drills.labs import DrillLabs
from tests.machines.light import public_images
from tests.support.installed_cluster import FIRST, InstalledCluster
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(1800)]

REPOSITORY, PASSWORD = "/srv/backups", "/root/password"
INIT = ("init", "--set", f"backup_directories={REPOSITORY}")
BACK_UP = ("backup", "create", "--from-schedule=main")
MANIFEST = Path(__file__).with_name("objects.yaml").read_text()
SCHEDULE = "backupschedules.holdfast.dev/main"
CLAIM = """
{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: new},
 spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 10M}}}}
"""
SNAPSHOT = """
{apiVersion: snapshot.storage.k8s.io/v1, kind: VolumeSnapshot, metadata: {name: new},
 spec: {source: {persistentVolumeClaimName: data-db-0}}}
"""
TAKEOVER = """
{apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRoleBinding, metadata: {name: joe},
 roleRef: {kind: ClusterRole, name: cluster-admin}, subjects: [{kind: User, name: joe}]}
"""


@pytest.fixture(scope="module", autouse=True)
def _discard_site(labs: DrillLabs) -> Iterator[None]:
    yield
    labs.power_off()


@pytest.fixture
def site(single: Drill) -> Drill:
    """Return the cluster with the objects of `objects.yaml`, a schedule and a backup."""
    if not single.cluster.items("backupschedules"):
        set_up(single.cluster)
    single.observer.checks = {
        "the wiki": partial(fetch_wiki, single.cluster),
        "the team's access": partial(single.cluster.holdfast, "get", "pods", "--as=jane"),
    }
    return single


def set_up(cluster: InstalledCluster) -> None:
    cluster.run(FIRST, "sh", "-c", f"mkdir -p {REPOSITORY}; umask 077; echo drill >{PASSWORD}")
    cluster.holdfast(*INIT)
    ports = "holdfast.dev/gateway-host-ports=80,443,8088"
    cluster.holdfast("annotate", "namespace/kube-system", "--overwrite", ports)
    cluster.holdfast("apply", "-f", "-", "--wait", "--timeout=3m", stdin=MANIFEST)
    patch(cluster, "job/migrate", ttlSecondsAfterFinished=0)
    cluster.holdfast("backup", "repository", "add", "main", REPOSITORY, "--password-file", PASSWORD)
    cluster.holdfast("backup", "schedule", "main", "--cron=@every 24h", "--max-pause=60s")
    until(lambda: not cluster.items("jobs"), "the Job's removal", REPORT_S, 2)
    cluster.holdfast(*BACK_UP)


def patch(cluster: InstalledCluster, *target: str, **spec: object) -> None:
    cluster.holdfast("patch", *target, "--type=merge", "-p", json.dumps({"spec": spec}))


def fetch_wiki(cluster: InstalledCluster) -> None:
    client = http.client.HTTPConnection(cluster.addresses[FIRST], 8088, timeout=5)
    with contextlib.closing(client), cluster.machines.lan.namespace("lan").entered():
        client.request("GET", "/")
        assert client.getresponse().status == 200


def test_objects_are_deleted_with_all(site: Drill) -> None:
    cluster = site.cluster
    kinds = (
        "clusterroles,clusterrolebindings,roles,rolebindings,priorityclasses,servicecidrs,"
        "apiservices,ingressclasses,gatewayclasses,configmaps,serviceaccounts,services"
    )
    names = partial(cluster.holdfast, "get", kinds, "-A", "-o", "name")
    before = names()
    cluster.holdfast("delete", kinds, "--all", "-n", "kube-system", "--wait=false")
    cluster.holdfast("delete", "service/kubernetes")
    until(lambda: names() == before, "the built-in objects", REPORT_S, 3)
    assert site.recover() is not DrillOutcome.CURED

    assert "holds the password" in cluster.refused("delete", "secrets", "--all", "-A")
    with pytest.raises(AssertionError, match="holds the password"):
        site.observer.request("DELETE", "/api/v1/namespaces/kube-system/secrets")
    cluster.holdfast(*BACK_UP)  # The newest backup lacks the Secrets.
    site.recover(["ingresses.*/default/web", "deployments.apps/default/wiki"])
    assert len(cluster.items("secrets")) == 2

    cluster.holdfast("delete", "crds", "--all")
    assert site.recover(["cluster/custom-resources"]) is DrillOutcome.CURED

    site.type(FIRST, "holdfast cluster restore-builtins")
    cluster.holdfast("delete", "storageclasses,volumesnapshotclasses", "--all")
    cluster.apply(f"{CLAIM}---{SNAPSHOT}")
    site.wait_for_report("NoStorageClass")
    site.wait_for_report("SnapshotFailed")
    assert site.recover(["*/default/new"]) is DrillOutcome.CURED
    cluster.holdfast("delete", "pvc/new", "volumesnapshot/new")


def test_backups_stop(site: Drill) -> None:
    cluster = site.cluster
    # An earlier release would have let the Secret be deleted at once.
    patch(cluster, "backuprepository/main", secretRef={"name": "gone"})
    cluster.holdfast("delete", "secret/backup-repository-main", "-n", "kube-system")
    cluster.refused(*BACK_UP, "failed")
    cluster.holdfast("backup", "delete", "failed")
    cluster.refused("backup", "create", "manual", "--max-pause=60s")
    (step,) = site.wait_for_report("InvalidSecret").steps
    typist = f"while cat {PASSWORD}; do sleep 1; done"
    cluster.run(
        FIRST, "sh", "-c", f"{typist} | script -qec {shlex.quote(*step.commands)} /dev/null"
    )
    site.follow(*(r.steps[0] for r in site.reports() if r.subject.endswith("/manual")))
    assert site.recover([SCHEDULE]) is DrillOutcome.CURED

    patch(cluster, "backuprepository/main", readOnly=True)
    assert site.recover([SCHEDULE]) is DrillOutcome.CURED

    cluster.apply(TAKEOVER)
    hook = {"name": "a", "namespace": "default", "selector": {"matchLabels": {"app": "db"}}}
    patch(cluster, SCHEDULE, "--as=joe", template={"hooks": [hook | {"before": ["true"]}]})
    cluster.holdfast("delete", "clusterrolebinding/joe")
    site.wait_for_report("HooksStopped", 2 * REPORT_S)
    assert site.recover([SCHEDULE]) is DrillOutcome.CURED
    patch(cluster, SCHEDULE, template={"hooks": None})


def test_a_backup_is_restored_on_a_new_cluster(site: Drill) -> None:
    cluster, site.is_reusable = site.cluster, False
    edited = "crd/udproutes.gateway.networking.k8s.io", "clusterrole/view", "sc/standard"
    cluster.holdfast("label", *edited, "edited=true")
    dns = "service/kube-dns", "-n", "kube-system"
    cluster.holdfast("annotate", *dns, "holdfast.dev/dns-forward=corp.example=192.0.2.1")
    patch(cluster, "clusternetwork/default", keyRotationInterval="7d")
    site.observer.write_row()
    cluster.holdfast(*BACK_UP)

    cluster.holdfast("leave", "--delete-cluster", "--delete-data")
    cluster.holdfast(*INIT)
    site.observer.log_in()
    if "postgres" not in cluster.holdfast("get", "nodes", "-o", "json"):
        cluster.holdfast(
            "image", "import", cluster.copy(FIRST, public_images.archive("postgres:18"))
        )
    site.type(
        FIRST, f"holdfast restore --from {REPOSITORY} --password-file {PASSWORD} --timeout 4m"
    )

    assert site.recover([SCHEDULE]) is DrillOutcome.CURED
    assert all(item["metadata"]["labels"]["edited"] for item in cluster.items(*edited))
    assert "corp.example" in cluster.holdfast("get", *dns, "-o", "json")
    assert cluster.items("clusternetworks")[0]["spec"]["keyRotationInterval"] == "7d"
