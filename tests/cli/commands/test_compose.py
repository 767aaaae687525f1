"""Test `holdfast compose` against a cluster of hollow nodes."""

from __future__ import annotations

import json
import re
from pathlib import Path
from typing import Any

import pytest

from tests.applications.compose import corpus
from tests.cli import objects
from tests.cli.commands.editor import EDITOR
from tests.cli.commands.release_plans import changes_nothing, planned
from tests.support.hollow_cluster import HollowCluster

PROJECT = """
name: shop
x-check: &check {test: [CMD, "true"]}
services:
  web: {image: web, depends_on: [db], container_name: front, configs: [motd], healthcheck: *check}
  db: {image: db, volumes: ["data:/data:nocopy"]}
volumes: {data: }
configs: {motd: {content: hello}}
"""
REFUSED_KEYS = {
    "tricky/forms": """
services:
  a:
    deploy: {resources: {reservations: !reset null}}
    ports: !override ["80", "8000-8001:80-81", "9000-9002:90", "[::1]:6:6/udp", "2:1", "22:22"]
networks: {n: {driver_opts: !reset null}}
""",
    "tricky/overrides": "services: {web: {logging: !reset null, command: serve}}",
}
"""The files that remove what a project has only for the loader's sake."""
KINDS = "deployments,services,configmaps,secrets,networkpolicies,pvc"


def _names(cluster: HollowCluster) -> set[str]:
    """Return the objects, without the copies of configuration and the records of releases."""
    names = cluster.run("get", KINDS, "-o", "name").split()
    return {name for name in names if not re.match("secret/shop-(motd|record|values)-", name)}


@pytest.mark.parametrize("name", corpus.PROJECTS)
def test_the_converted_objects_are_accepted(local_cluster: HollowCluster, name: str) -> None:
    directory = f"--project-directory={corpus.ROOT / name}"
    own = sorted((corpus.ROOT / name).glob("compose*.yaml"), reverse=True)
    files = (*(f"--file={path}" for path in own), "-f", "-") * (name in REFUSED_KEYS)
    convert = ("compose", directory, *files, "convert", "-n", local_cluster.namespace)
    text = local_cluster.run(*convert, stdin=REFUSED_KEYS.get(name, ""))
    lines = local_cluster.run("apply", "--dry-run=server", "-f", "-", stdin=text).splitlines()
    assert len(lines) == len(re.findall("^kind: ", text, re.MULTILINE)) > 0


def test_convert_adds_the_namespace_and_says_that_it_prints_secrets(
    local_cluster: HollowCluster,
) -> None:
    file = corpus.ROOT / "projects/turnstile/compose.yaml"
    result = local_cluster.attempt("compose", "-f", str(file), "convert")
    assert result.out.startswith("apiVersion: v1\nkind: Namespace\n")
    assert "contains secrets, which are only encoded: turnstile-ledger-login" in result.err


@pytest.mark.timeout(180)
def test_an_editor_runs_a_project_beside_other_objects(
    local_cluster: HollowCluster, files: Path
) -> None:
    cluster = local_cluster.inside("compose-editor")
    cluster.run("apply", "-f", "-", stdin=EDITOR)
    cluster.run("create", "configmap", "other")
    compose = ("compose", "--as=dev", "-n", cluster.namespace)
    (files / "compose.yaml").write_text(PROJECT)
    cluster.run(*compose, "up", "--wait")
    rows = map(json.loads, cluster.run(*compose, "ps", "--format=json").splitlines())
    assert [(row["Service"], row["State"]) for row in rows] == [
        ("db", "running"),
        ("web", "running"),
    ]
    assert cluster.run(*compose, "ps").split()[:4] == ["NAME", "IMAGE", "COMMAND", "SERVICE"]
    cluster.run(*compose, "logs", "--tail=1")

    before = _names(cluster)
    assert changes_nothing(cluster.run(*compose, "up", "-d", "db"))
    assert _names(cluster) == before

    (files / "compose.yaml").write_text(re.sub(r"  web: .*\n", "", PROJECT))
    assert "no longer have web" in cluster.attempt(*compose, "up", "-d").err
    assert _names(cluster) == before
    cluster.run(*compose, "up", "-d", "--remove-orphans")
    assert before - _names(cluster) == {
        "deployment.apps/web",
        "service/web",
        "service/front",
        "secret/shop-motd",
    }

    (files / "compose.yaml").write_text(PROJECT)
    cluster.run(*compose, "up", "-d")
    progress = cluster.attempt(*compose, "down").err
    assert re.findall(r"Container (\S+) Removed", progress) == ["front", "shop-db-1"]
    left = _names(cluster) - {"configmap/kube-root-ca.crt"}
    assert left == {"configmap/other", "persistentvolumeclaim/shop-data"}
    (files / "compose.yaml").unlink()
    assert (
        " Volume shop-data Removed\n" in cluster.attempt(*compose, "-p", "shop", "down", "-v").err
    )


@pytest.mark.timeout(180)
def test_down_deletes_only_the_volumes_that_docker_would(
    local_cluster: HollowCluster, files: Path
) -> None:
    cluster = local_cluster.inside("compose-volumes")
    compose = ("compose", "-p", "p", "-f", "compose.yaml", "-n", cluster.namespace)
    named = ("own", "adopted", "lent", "former")
    mounts = [*(f"{name}:/{name}" for name in named), "./bound:/bound"]
    services: dict[str, Any] = {
        "db": {"image": "db", "scale": 0, "volumes": [*mounts, "/anonymous"]},
        "tool": {"image": "db", "scale": 0, "volumes": ["tools:/t"], "profiles": ["tools"]},
    }
    volumes: dict[str, Any] = dict.fromkeys((*named, "tools"))
    (files / "compose.yaml").write_text(json.dumps({"services": services, "volumes": volumes}))
    cluster.run(*compose, "--profile=tools", "up", "-d", "--bind-mounts=copy")
    cluster.run(*compose, "--profile=tools", "down")
    volume = "  volumes: [{name: d, persistentVolumeClaim: {claimName: p-lent}}]\n"
    cluster.run("apply", "-f", "-", stdin=objects.pod("neighbor") + volume)

    services["db"]["volumes"].remove("former:/former")
    volumes["adopted"] = {"external": True, "name": "p_adopted"}
    (files / "compose.yaml").write_text(json.dumps({"services": services, "volumes": volumes}))
    result = cluster.attempt(*compose, "down", "-v")
    deleted = re.findall(r"Volume (\S+) Removed", result.err)
    assert [re.sub(r"-[0-9a-f]{10}$", "", name) for name in deleted] == ["p-db", "p-own"]
    assert "were kept: p-adopted, p-bind-bound, p-former, p-lent, p-tools;" in result.err


@pytest.mark.timeout(180)
def test_published_ports_follow_the_file(local_cluster: HollowCluster, files: Path) -> None:
    cluster = local_cluster.inside("compose-ports")
    path = "jsonpath={.spec.template.spec.containers[0].ports[*].hostPort}"
    for ports in ([], ["7001:53", "7002:53/udp"], ["7001:53", "7003:53/udp"], ["7003:53/udp"]):
        project = {"services": {"dns": {"image": "dns", "ports": ports}}}
        (files / "compose.yaml").write_text(json.dumps(project))
        cluster.run("compose", "up", "-d", "-n", cluster.namespace)
        published = cluster.run("get", "deployment/dns", "-o", path).split()
        assert published == [port.partition(":")[0] for port in ports]
        again = cluster.run("compose", "up", "-d", "-n", cluster.namespace)
        assert changes_nothing(again)


@pytest.mark.timeout(180)
def test_a_volume_grows_and_never_shrinks(local_cluster: HollowCluster, files: Path) -> None:
    cluster = local_cluster.inside("compose-sizes")
    up = ("compose", "up", "--wait", "-n", cluster.namespace)

    def write_project(**driver_opts: str) -> None:
        volume = f"{{data: {json.dumps({'driver_opts': driver_opts})}}}"
        (files / "compose.yaml").write_text(PROJECT.replace("{data: }", volume))

    def size() -> str:
        path = "jsonpath={.spec.resources.requests.storage}"
        return cluster.run("get", "pvc/shop-data", "-o", path).strip()

    write_project()
    cluster.run(*up)
    assert size() == "1Gi"
    patch = {"spec": {"resources": {"requests": {"storage": "3Gi"}}}}
    cluster.run("patch", "pvc/shop-data", "-p", json.dumps(patch))
    cluster.run(*up)
    assert size() == "3Gi"

    write_project(size="20G")
    assert "driver_opts" not in cluster.attempt(*up).err
    assert size() == "20Gi"
    write_project(size="2g")
    assert "its size is ignored: it has 20Gi" in cluster.attempt(*up).err
    for wrong in ("large", "0", "-1"):
        write_project(size=wrong)
        assert f'volumes.data.driver_opts.size: "{wrong}" is not a size' in cluster.refused(*up)
    assert size() == "20Gi"


def test_an_invalid_dns_alias_is_rejected(local_cluster: HollowCluster) -> None:
    metadata = {"name": "db", "annotations": {"holdfast.dev/dns-aliases": "my_db,a..b"}}
    service = {"apiVersion": "v1", "kind": "Service", "metadata": metadata}
    text = json.dumps(service | {"spec": {"clusterIP": "None"}})
    error = local_cluster.refused("apply", "-f", "-", stdin=text)
    assert "metadata.annotations[holdfast.dev/dns-aliases]" in error


def test_up_does_not_take_over_an_object(local_cluster: HollowCluster, files: Path) -> None:
    cluster = local_cluster.inside("compose-taken")
    cluster.run("create", "secret", "generic", "shop-motd")
    (files / "compose.yaml").write_text(PROJECT)
    error = cluster.refused("compose", "up", "-d", "-n", cluster.namespace)
    assert error.startswith('secrets "shop-motd" exists')
    assert not cluster.run("get", "deployments,services", "-o", "name")


def test_without_a_builder_nothing_is_changed(
    local_cluster: HollowCluster, files: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PATH", str(files))
    (files / "compose.yaml").write_text("services: {web: {build: .}}")
    error = local_cluster.refused("compose", "-p", "unbuilt", "up", "-d")
    assert error == "building web needs buildah, podman or docker: install it, or pass --no-build"
    assert "not found" in local_cluster.refused("get", "namespace", "unbuilt")


def test_the_dry_run_of_a_first_release_builds_only_when_asked(
    local_cluster: HollowCluster, files: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PATH", str(files))
    (files / "buildah").symlink_to("/bin/false")
    (files / "Dockerfile").write_text("FROM example.test/base")
    (files / "compose.yaml").write_text("{name: planned, services: {web: {build: .}}}")
    deploy = "deploy", "-f", "compose.yaml", "--dry-run=server"
    assert "web" in local_cluster.run(*deploy)
    assert "buildah" in local_cluster.refused(*deploy, "--build")


@pytest.mark.timeout(180)
def test_each_flag_of_up_applies_a_changed_file(local_cluster: HollowCluster, files: Path) -> None:
    cluster = local_cluster.inside("compose-flags")
    node = cluster.run("get", "nodes", "-o=jsonpath={.items[0].metadata.name}")
    (files / "page").write_text("text")
    (files / "compose.yaml").write_text(
        "services:\n  db: {image: 'db:$TAG', restart: always}\n"
        "  web: {image: 'web:$TAG', restart: always, depends_on: [db], volumes: ['./page:/p:ro']}"
    )

    def up(tag: int, *flags: str) -> tuple[str, str, Any]:
        (files / ".env").write_text(f"TAG={tag}")
        cluster.run("compose", "-p", cluster.namespace, "up", "-d", *flags)
        items = json.loads(cluster.run("get", "deployments", "-o=json"))["items"]
        db, web = (item["spec"]["template"]["spec"] for item in items)
        return db["containers"][0]["image"], web["containers"][0]["image"], web

    up(0, "--bind-mounts=copy")
    plain = "--wait", "--wait-timeout=1m", "--build", "--no-build", "--remove-orphans", "web"
    for tag, flag in enumerate(plain, 1):
        assert up(tag, flag, "--bind-mounts=copy")[:2] == (f"db:{tag}", f"web:{tag}"), flag
    assert up(7, "--no-deps", "web", "--bind-mounts=copy")[:2] == ("db:6", "web:7")
    *_, web = up(8, "--bind-mounts=host", f"--bind-node={node}")
    assert "hostPath" in web["volumes"][0] and f'"{node}"' in json.dumps(web)
    *_, web = up(9, "--bind-mounts=copy")
    assert "hostPath" not in web["volumes"][0] and f'"{node}"' not in json.dumps(web)
    cluster.run("delete", "namespace", cluster.namespace, "--wait=false")


VPN = """
name: media
x-one: &env {A: b}
x-two: &env {A: c}
x-app: &app.base {image: app, environment: *env, expose: [8080], tmpfs: /tmp}
services:
  vpn: {image: vpn, tmpfs: /tmp, healthcheck: {test: "true"}}
  client: {image: client, depends_on: [app]}
  app:
    <<: *app.base
    depends_on: {vpn: {condition: service_healthy}}
    deploy: {update_config: {failure_action: rollback, monitor: 1s}}
"""


@pytest.mark.timeout(180)
def test_a_service_moves_into_the_pod_whose_network_it_names(
    local_cluster: HollowCluster, files: Path
) -> None:
    cluster = local_cluster.inside("compose-vpn")
    compose = ("compose", "-n", cluster.namespace)
    (files / "compose.yaml").write_text(VPN)
    cluster.run(*compose, "up", "--wait")
    (files / "compose.yaml").write_text(VPN + "    network_mode: service:vpn")
    assert "networks" in planned(cluster.run(*compose, "up", "--wait"))["app"]
    assert "deployment.apps/app" not in cluster.run("get", "deployments", "-oname").split()
    for flags in (["vpn"], ["--no-deps", "app"]):
        assert changes_nothing(cluster.run(*compose, "up", "-d", *flags))
    workload = json.loads(cluster.run("get", "deployment/vpn", "-o", "json"))
    assert workload["metadata"]["annotations"]["holdfast.dev/auto-rollback"] == "true"
    spec = workload["spec"]["template"]["spec"]
    (vpn,), (app,) = spec["initContainers"], spec["containers"]
    assert "startupProbe" in vpn
    assert app["envFrom"] == [{"secretRef": {"name": "app-env"}}]
    assert cluster.run("get", "secret/app-env", "-o=jsonpath={.data}") == '{"A":"Yw=="}'
    assert vpn["volumeMounts"] != app["volumeMounts"]
    row = json.loads(cluster.run(*compose, "ps", "--format=json", "app"))
    assert (row["Name"], row["ID"][:4], row["Image"]) == ("media-app-1", "vpn-", "app")
    assert row["State"] == "running"
    assert "share a pod with vpn" in cluster.refused(*compose, "down", "app", code=2)

    exposed = cluster.attempt("expose", "deployment/vpn", "--host=media.test")
    assert "networkpolicy.networking.k8s.io/vpn-site created" in exposed.out, exposed.err
    assert "no NetworkPolicy admits" not in exposed.err
    exposing = cluster.run("get", "services,ingresses,networkpolicies", "-oname")
    cluster.run(*compose, "up", "-d")
    assert cluster.run("get", "services,ingresses,networkpolicies", "-oname") == exposing
    cluster.run(*compose, "down")
