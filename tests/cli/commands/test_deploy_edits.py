"""Test that `deploy` changes only what its flags change (I20)."""

from __future__ import annotations

import itertools
import json

import pytest

from holdfast.api.features.gateway.gateway import (
    COMPRESSION_ANNOTATION,
    ISSUER_ANNOTATION,
    MAINTENANCE_ANNOTATION,
)
from holdfast.api.objects.first_request import FIRST_REQUEST
from holdfast.api.objects.labels import LAST_APPLIED
from holdfast.api.objects.rollouts import PROGRESS_DEADLINE
from tests.cli.commands.release_plans import planned

# A repeated deploy follows the earlier release, if that has got as far as its watch.
pytestmark = pytest.mark.timeout(180)

DEPLOY = "deploy", "--name=web", "--image=web:1", "--timeout=1ms"
_numbers = itertools.count()


@pytest.fixture
def site(shared_cluster):
    cluster = shared_cluster.inside(f"deploy-edits-{next(_numbers)}")
    deploy(cluster, f"--host={cluster.namespace}.test", "--port=8000", "--issuer=cluster-ca")
    yield cluster
    cluster.run("delete", "namespace", cluster.namespace, "--wait=false")


def deploy(site, *flags):
    """Write the objects. The wait fails, because hollow nodes have no gateway."""
    result = site.attempt(*DEPLOY, *flags)
    assert "web" in planned(result.out), result.err
    return result


def printed(site, *flags):
    return json.loads(site.run(*DEPLOY, *flags, "--dry-run=client", "-ojson"))


def apply(site, tree):
    site.run("apply", "-f-", stdin=json.dumps(tree))


def get(site, name):
    return json.loads(site.run("get", name, "-ojson"))


def patch(site, name, **tree):
    site.run("patch", name, "-p", json.dumps(tree))


def specs(site):
    return {kind: get(site, f"{kind}/web")["spec"] for kind in ("deployment", "service", "ingress")}


def container(state):
    containers = state["deployment"]["template"]["spec"]["containers"]
    return next(item for item in containers if item["name"] == "web")


def add_volume(site):
    manifests = printed(site)
    pod = manifests["items"][0]["spec"]["template"]["spec"]
    pod["volumes"] = [{"name": "media", "emptyDir": {}}]
    pod["containers"][0]["volumeMounts"] = [{"name": "media", "mountPath": "/media"}]
    apply(site, manifests)
    return manifests


def add_host(site):
    spec, host = get(site, "ingress/web")["spec"], f"www.{site.namespace}.test"
    paths = spec["rules"][0]["http"]["paths"]
    paths.append(paths[0] | {"path": "/api"})
    spec["rules"].insert(0, spec["rules"][0] | {"host": host})
    spec["tls"].append({"hosts": [host], "secretName": "www"})
    patch(site, "ingress/web", spec=spec)


def add_everything(site):
    add_volume(site)
    add_host(site)
    web = {
        "name": "web",
        "imagePullPolicy": "IfNotPresent",
        "envFrom": [{"configMapRef": {"name": "more", "optional": True}}],
        "readinessProbe": {"periodSeconds": 7, "tcpSocket": None, "exec": {"command": ["true"]}},
    }
    pod = {
        "containers": [{"name": "proxy", "image": "proxy", "ports": [{"containerPort": 9}]}, web],
        "volumes": [{"name": "media", "emptyDir": None, "configMap": {"name": "more"}}],
        "nodeSelector": {"kubernetes.io/arch": "amd64"},
    }
    strategy = {"type": "Recreate", "rollingUpdate": None}
    patch(site, "deployment/web", spec={"strategy": strategy, "template": {"spec": pod}})
    patch(site, "service/web", spec={"type": "NodePort"})
    site.run("set", "env", "deployment/web", "COLOR=red")
    site.run("annotate", "--overwrite", "deployment/web", f"{PROGRESS_DEADLINE}=9m")


@pytest.mark.parametrize("add", [add_volume, add_host, add_everything])
def test_a_release_changes_only_the_image(site, add):
    add(site)
    expected = specs(site)
    assert planned(deploy(site).out) == {"web": ""}
    same = f"--host={site.namespace}.test", "--port=8000", "--issuer=cluster-ca"
    for image, flags in (("web:2", ()), ("web:3", same)):
        deploy(site, f"--image={image}", *flags)
        container(expected)["image"] = image
        assert specs(site) == expected


def test_a_release_keeps_compression_and_maintenance(site):
    def switches():
        annotations = get(site, "ingress/web")["metadata"]["annotations"]
        return [annotations.get(name) for name in (COMPRESSION_ANNOTATION, MAINTENANCE_ANNOTATION)]

    assert switches() == ["true", None]
    for value, flag in (("false", "--issuer=none"), (None, "--image=web:2")):
        annotations = {COMPRESSION_ANNOTATION: value, MAINTENANCE_ANNOTATION: "true"}
        patch(site, "ingress/web", metadata={"annotations": annotations})
        deploy(site, flag)
        assert switches() == [value, "true"]


def test_printed_manifests_can_be_applied_again(site):
    add_everything(site)
    expected = specs(site)
    for image in ("web:2", "web:3"):
        apply(site, printed(site, f"--image={image}"))
        container(expected)["image"] = image
        assert specs(site) == expected
    assert get(site, "deployment/web")["metadata"]["annotations"][PROGRESS_DEADLINE] == "9m"


def test_a_saved_file_does_not_remove_what_was_set_since(site):
    saved = add_volume(site)
    site.run("set", "env", "deployment/web", "COLOR=red")
    expected = specs(site)
    deploy(site, "--image=web:2", "--health-path=/up", "--port=81")
    apply(site, saved)
    assert specs(site) == expected


def test_a_release_after_an_undo(site):
    add_volume(site)
    site.eventually("media", "get", "replicasets", "-ojson")
    good = len(get(site, "replicasets")["items"])
    expected = specs(site)
    deploy(site, "--image=web:bad", "--port=81", "--health-path=/bad")
    site.eventually("web:bad", "get", "replicasets", "-ojson")
    site.run("rollout", "undo", "deployment/web", f"--to-revision={good}")
    deploy(site, "--port=82", "--health-path=")
    container(expected)["ports"][0]["containerPort"] = 82
    container(expected)["env"] = [{"name": "PORT", "value": "82"}]
    annotations = expected["deployment"]["template"]["metadata"]["annotations"]
    annotations[FIRST_REQUEST] = f"web=https://{site.namespace}.test:82/"
    assert specs(site) == expected


def test_flags_override_edits_without_a_last_applied_configuration(site):
    add_everything(site)
    site.run("annotate", "deployment/web", f"{LAST_APPLIED}-")
    expected = specs(site)
    deploy(site, "--replicas=2", "--health-path=/up")
    expected["deployment"]["replicas"] = 2
    probe = container(expected)["readinessProbe"]
    del probe["exec"], expected["deployment"]["template"]["spec"]["affinity"]
    del expected["deployment"]["template"]["metadata"]["annotations"][FIRST_REQUEST]
    headers = {"Host": f"{site.namespace}.test", "X-Forwarded-Proto": "https"}
    probe["httpGet"] = {"path": "/up", "port": "http", "scheme": "HTTP"}
    probe["httpGet"]["httpHeaders"] = [{"name": key, "value": headers[key]} for key in headers]
    assert specs(site) == expected


def test_flags_can_be_taken_back(site):
    expected = specs(site)
    deploy(site, "--replicas=2", "--health-path=/up", "--issuer=none")
    assert ISSUER_ANNOTATION not in get(site, "ingress/web")["metadata"]["annotations"]
    assert "tls" not in specs(site)["ingress"]
    deploy(site, "--replicas=1", "--health-path=", "--issuer=cluster-ca")
    assert specs(site) == expected


def test_a_new_host_replaces_a_single_host_and_joins_several(site):
    assert "--allow-host-removal" in site.refused(*DEPLOY, "--host=moved.test")
    deploy(site, "--host=moved.test", "--allow-host-removal")
    assert site.namespace not in json.dumps(specs(site)["ingress"])
    add_host(site)
    before = specs(site)["ingress"]
    assert "keeps its other hosts" in deploy(site, "--host=third.test").err
    after = specs(site)["ingress"]
    assert [rule for rule in after["rules"] if rule["host"] != "third.test"] == before["rules"]
    assert len(after["rules"]) == len(before["rules"]) + 1
    before["tls"][0]["hosts"].append("third.test")
    assert after["tls"] == before["tls"]


def test_an_env_file_replaces_only_the_previous_one(site, files):
    (files / "env").write_text("OLD=1\n")
    deploy(site, "--env-file=env", "--replace-variables")
    patch(site, "secret/web-env", stringData={"PATCHED": "1"})
    (files / "env").write_text("NEW=1\n")
    deploy(site, "--env-file=env", "--replace-variables")
    assert get(site, "secret/web-env")["data"].keys() == {"NEW", "PATCHED"}


def test_a_stopped_site_stays_stopped(site):
    site.run("scale", "deployment/web", "--replicas=0")
    assert "--replicas" in deploy(site, "--image=web:2").err
    assert specs(site)["deployment"]["replicas"] == 0


@pytest.mark.parametrize("mode", ["client", "server"])
def test_a_dry_run_changes_nothing(site, mode):
    expected = specs(site)
    assert planned(deploy(site, "--image=web:2", f"--dry-run={mode}").out) == {"web": "image web:2"}
    assert specs(site) == expected
