"""A namespace that is restored under another name cannot act on its original (I14)."""

import base64
import gzip
import json

import pytest
import yaml

from holdfast.api.backups.v1.backups_pb2 import Backup
from holdfast.api.bulk.batching import CRD_RESOURCE
from holdfast.api.features.backups import restores
from holdfast.api.features.backups.restore import plan
from holdfast.api.features.backups.restore.copies import egress
from holdfast.api.features.backups.restore.objects import RestoreScope
from holdfast.api.features.federation import placements
from holdfast.api.objects import labels, old_releases, release_marks
from holdfast.api.objects.applysets import ID, NAMESPACES, PART_OF
from holdfast.api.objects.storage import claims
from holdfast.cli.apply import applyset
from holdfast.cli.features.backups.restore_output import plan_lines
from tests.features.backups.restore.saved_objects import (
    RENAMED,
    WHOLE,
    claim_with_volume,
    owned_by,
    prepare,
    saved,
)

DB = saved("services", "db", spec={"clusterIPs": ["10.96.0.7", "fd00::7"]})
INGRESSES = "ingresses.networking.k8s.io"
MANIFEST = """---
# Source: shop/templates/web.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: web, namespace: shop, labels: {a: b, a: "1"}}
---
# Source: shop/templates/empty.yaml
---
apiVersion: v1
kind: List
items:
- {apiVersion: v1, kind: ConfigMap, metadata: {name: own}, data: {host: db.shop}}
- {apiVersion: v1, kind: ConfigMap, metadata: {name: far, namespace: monitoring}}
- {apiVersion: v1, kind: Namespace, metadata: {name: shop}}
- {apiVersion: example.com/v1, kind: ClusterThing, metadata: {name: a, namespace: shop}}
- {apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {name: web}}
- apiVersion: admissionregistration.k8s.io/v1
  kind: ValidatingWebhookConfiguration
  metadata: {name: check, namespace: shop}
"""


def encoded(text):
    return base64.b64encode(text.encode()).decode()


def copied(objects, scope=RENAMED):
    return {item.key.name: item.tree for item in prepare(DB | objects, scope).items}


def workload(**pod):
    return saved("deployments.apps", "x", spec={"template": {"spec": pod}})


def helm_record(resource="secrets", **fields):
    release = {"name": "shop", "namespace": "shop", "manifest": MANIFEST} | fields
    text = base64.b64encode(gzip.compress(json.dumps(release).encode())).decode()
    data = {"release": encoded(text) if resource == "secrets" else text}
    return saved(resource, "x", metadata={"labels": {"owner": "helm"}}, data=data)


@pytest.mark.parametrize("resource", ["secrets", "configmaps"])
def test_a_helm_release_names_only_objects_of_the_copy(resource):
    job = "{apiVersion: batch/v1, kind: Job, metadata: {name: j, namespace: shop}, spec: {a: 1}}"
    hooks = [{"name": name, "events": [name], "manifest": job} for name in ("pre-delete", "test")]
    values = {"namespaceOverride": "shop", "database": "shop"}
    record = copied(helm_record(resource, hooks=hooks, config=values))["x"]
    data = base64.b64decode(record["data"]["release"])
    release = json.loads(gzip.decompress(base64.b64decode(data) if resource == "secrets" else data))
    assert release["namespace"] == "copy"
    assert release["config"] == {"namespaceOverride": "copy", "database": "shop"}
    web, own = yaml.safe_load_all(release["manifest"])
    assert web["metadata"] == {"name": "web", "namespace": "copy", "labels": {"a": "1"}}
    assert own["data"] == {"host": "db.copy"}
    (test,) = release["hooks"]
    assert yaml.safe_load(test["manifest"]) == yaml.safe_load(job.replace("shop", "copy"))


@pytest.mark.parametrize(
    "text",
    [
        "postgres://shop:shop@db.NS:5432/shop",
        "http://db.NS/shop",
        "${HOST:-db.NS}",
        "db-0.db.NS,db-1.db.NS.",
        "$(POD).${SERVICE}.NS.svc.cluster.local",
        "search NS.svc.cluster.local",
        "db.NS.svc.clusterset.local",
        "system:serviceaccount:NS:shop",
        "run --namespace NS --watch-namespace=NS",
        "namespace: NS\nname: shop",
        "shop db.shop.example.com www.shop /etc/db.shop db.shop-2.svc db.my-shop.svc",
    ],
)
def test_names_of_the_original_lead_to_the_copy(text):
    def objects(value):
        container = {"args": [value], "env": [{"name": "A", "value": value}]}
        return (
            workload(containers=[container])
            | saved("configmaps", "c", data={"a": value})
            | saved("secrets", "s", data={"a": encoded(value), "binary": "/w=="})
        )

    trees = copied(objects(text.replace("NS", "shop")))
    for key, expected in objects(text.replace("NS", "copy")).items():
        assert trees[key.name] | {"metadata": {}} == expected | {"metadata": {}}


@pytest.mark.parametrize(
    ("resource", "fields"),
    [
        ("services", "spec: {externalName: db.NS.svc.cluster.local}"),
        ("configmaps", "data: {path: 'http://db.NS/', name: db.NS.svc}"),
        ("rolebindings.rbac.authorization.k8s.io", "subjects: [name: 'system:serviceaccounts:NS']"),
        ("things.example.com", "spec: {targetNamespace: NS, ref: {namespace: NS, name: db.shop}}"),
        ("things.example.com", "env: [{name: MY_NAMESPACE, value: NS}, {name: DB, value: shop}]"),
        ("things.example.com", "args: [--namespace, NS, --user, shop, --all-namespaces, db.NS]"),
        ("things.example.com", "matchLabels: {kubernetes.io/metadata.name: NS, app: db.shop}"),
        ("things.example.com", "match: [{key: kubernetes.io/metadata.name, values: [NS, b]}]"),
    ],
)
def test_fields_that_name_the_original(resource, fields):
    tree = copied(saved(resource, "x", **yaml.safe_load(fields.replace("NS", "shop"))))["x"]
    del tree["metadata"]
    assert tree == yaml.safe_load(fields.replace("NS", "copy"))


def test_a_copy_of_the_default_namespace_still_finds_the_api():
    data = {"a": "https://kubernetes.default.svc kubernetes.default 10.96.0.1"}
    objects = saved("services", "kubernetes", "default", spec={"clusterIPs": ["10.96.0.1"]})
    objects |= saved("configmaps", "x", "default", data=data)
    assert copied(objects, RestoreScope({"default": "copy"}))["x"]["data"] == data


@pytest.mark.parametrize(
    "objects",
    [
        saved(INGRESSES, "x"),
        saved("httproutes.gateway.networking.k8s.io", "x"),
        saved("tcproutes.gateway.networking.k8s.io", "x"),
        saved("udproutes.gateway.networking.k8s.io", "x"),
        saved("kustomizations.kustomize.toolkit.fluxcd.io", "x"),
        saved("helmreleases.helm.toolkit.fluxcd.io", "x"),
        saved("scheduledbackups.postgresql.cnpg.io", "x"),
        saved(placements.RESOURCE, "x"),
        saved("endpoints", "x"),
        saved("services", "x", spec={"externalName": "db.example.com"}),
        saved("pods", "x", spec={"restartPolicy": "Never"}),
        saved("configmaps", "x", data={"hosts": "a\n10.96.0.7:5432"}),
        saved("secrets", "x", data={"url": encoded("http://[fd00::7]:80")}),
        workload(hostNetwork=True),
        workload(volumes=[{"name": "v", "hostPath": {"path": "/run/db.sock"}}]),
    ],
)
def test_what_cannot_be_rewritten_is_held_back_unless_the_original_is_replaced(objects):
    assert "x" not in copied(objects)
    assert prepare(DB | objects, RENAMED).held_back.keys() == objects.keys()
    assert "x" in copied(objects, WHOLE)
    assert "x" in copied(objects, RestoreScope({"shop": "copy"}, replaces_original=True))


@pytest.mark.parametrize("fields", [{"namespace": "other"}, {"manifest": "["}, {"manifest": "a"}])
def test_a_foreign_or_unreadable_helm_release_is_held_back(fields):
    assert "x" not in copied(helm_record(**fields))


def test_a_copy_takes_no_port_or_address_and_writes_no_shared_files():
    volumes = [
        {"name": "a", "hostPath": {}},
        {"name": "b", "nfs": {}},
        {"name": "c", "emptyDir": {}},
    ]
    ports = [{"containerPort": 80, "hostPort": number} for number in (80, 8080)]
    container = {"name": "c", "ports": ports, "volumeMounts": [{"name": name} for name in "abc"]}
    spec = {"type": "LoadBalancer", "loadBalancerIP": "192.0.2.1", "externalIPs": ["192.0.2.2"]}
    trees = copied(
        workload(containers=[container], volumes=volumes) | saved("services", "s", spec=spec)
    )
    (container,) = trees["x"]["spec"]["template"]["spec"]["containers"]
    assert container["ports"] == [{"containerPort": 80}]
    assert [mount.get("readOnly") for mount in container["volumeMounts"]] == [True, True, None]
    assert trees["s"]["spec"] == {"type": "NodePort"}


def test_no_claim_waits_for_a_pod_that_is_held_back():
    spec = {"hostNetwork": True, "volumes": [{"persistentVolumeClaim": {"claimName": "data"}}]}
    pod = saved("pods", "p", metadata=owned_by("StatefulSet"), spec=spec)
    claim = copied(claim_with_volume(claims.LOCAL) | pod)["data"]
    assert restores.WAIT_FOR_POD not in claim["metadata"]["annotations"]


def test_the_copy_is_an_applyset_of_its_own():
    old, new = (applyset.ApplySet("secrets", "set", name).id for name in ("shop", "copy"))
    parent = {"labels": {ID: old}, "annotations": {NAMESPACES: "other"}}
    applied = json.dumps({"metadata": {"namespace": "shop"}})
    member = {"labels": {PART_OF: old}, "annotations": {labels.LAST_APPLIED: applied}}
    objects = saved("secrets", "set", metadata=parent, kind="Secret")
    objects |= saved("configmaps", "x", metadata=member) | saved("namespaces", "shop", "", member)
    metadata = {name: tree["metadata"] for name, tree in copied(objects).items()}
    assert metadata["set"]["labels"] == {ID: new}
    assert NAMESPACES not in metadata["set"]["annotations"]
    assert metadata["x"]["labels"] == {PART_OF: new}
    assert '"namespace":"copy"' in metadata["x"]["annotations"][labels.LAST_APPLIED]
    assert not metadata["copy"]["labels"]


def test_a_copy_never_replaces_the_crd_that_it_shares():
    scope, name = RestoreScope({"shop": "copy"}, overwrite=True), "things.example.com"
    prepared = prepare(saved(CRD_RESOURCE, name, "", spec={"a": 1}) | saved(name, "x"), scope)
    decided = plan.decide(prepared, scope, saved(CRD_RESOURCE, name, "", spec={"a": 2}), ())
    assert not decided.with_action(plan.RestoreAction.REPLACE)


def test_the_preview_lists_changes_and_held_objects_but_no_secret_values():
    objects = DB | saved(INGRESSES, "web") | saved("secrets", "s", data={"url": encoded("db.shop")})
    objects |= saved("cronjobs.batch", "tick", spec={"suspend": False})
    objects |= saved("jobs.batch", "once", spec={"suspend": False})
    prepared = prepare(objects, RENAMED)
    assert [item.tree["spec"] for item in prepared.items[-2:]] == [{"suspend": True}] * 2
    suspended = "it is suspended, so that it does not repeat the original's work"
    assert list(plan_lines(Backup(), prepared, verbose=False))[3:] == [
        "Change, so that the copy cannot act on the original:",
        "  secrets copy/s: the original is no longer named in data.url",
        f"  networkpolicies.networking.k8s.io copy/holdfast-copy: {egress.CLOSED}",
        f"  jobs.batch copy/once: {suspended}",
        f"  cronjobs.batch copy/tick: {suspended}",
        "Hold back from the copy:",
        f"  {INGRESSES} shop/web: it would compete for the original's host names and ports",
    ]


def test_only_a_restore_in_place_gets_the_releases_and_none_gets_their_commands():
    metadata = {"labels": {release_marks.APPLICATION: "web"}}
    objects = saved("namespaces", "shop", "") | saved(
        "secrets", "o", metadata=metadata, type=old_releases.TYPE
    )
    objects |= saved("jobs.batch", "web-release-1", metadata=owned_by("Secret"), spec={})
    assert [item.key.name for item in prepare(objects).items] == ["shop", "o", old_releases.REQUEST]
    assert [item.key.resource for item in prepare(objects, RENAMED).items] == ["namespaces"]
