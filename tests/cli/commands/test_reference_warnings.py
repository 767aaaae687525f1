"""Test the warnings about references that lead nowhere, as `apply` and `create` print them."""

from __future__ import annotations

import json
from typing import Any

import pytest

from tests.support.hollow_cluster import HollowCluster
from tests.support.objects import deployment_manifest


def manifest(kind: str, name: str, api_version: str = "v1", **fields: Any) -> dict[str, Any]:
    return {"apiVersion": api_version, "kind": kind, "metadata": {"name": name}, **fields}


def deployment(name: str, container: dict[str, Any], **pod_spec: Any) -> dict[str, Any]:
    containers = [{"name": "c", "image": "web:1", **container}]
    return deployment_manifest(name, {"containers": containers, **pod_spec}, replicas=0)


def service(name: str, app: str, target: str | int = 80) -> dict[str, Any]:
    ports = [{"name": "web", "port": 80, "targetPort": target}]
    return manifest("Service", name, spec={"selector": {"app": app}, "ports": ports})


def reads(name: str, key: str, source: str = "configMapKeyRef", **extra: Any) -> dict[str, Any]:
    return {"env": [{"name": "A", "valueFrom": {source: {"name": name, "key": key, **extra}}}]}


def warnings(cluster: HollowCluster, command: str, *objects: dict[str, Any]) -> list[str]:
    stdin = "\n---\n".join(map(json.dumps, objects))
    result = cluster.attempt(*command.split(), "-f", "-", stdin=stdin)
    assert result.code == 0, result.err
    return [line.removeprefix("Warning: ") for line in result.err.splitlines()]


@pytest.fixture(scope="module")
def cluster(local_cluster: HollowCluster) -> HollowCluster:
    assert not warnings(
        local_cluster,
        "apply",
        service("shop", "shop", "http"),
        deployment("shop", {"ports": [{"name": "http", "containerPort": 80}]}),
        manifest("ConfigMap", "settings", data={"color": "red"}),
        manifest("Secret", "keys", stringData={"password": "x"}),
    )
    return local_cluster


def ingress(name: str, port: str, **spec: Any) -> dict[str, Any]:
    backend = {"service": {"name": name, "port": {"name": port}}}
    spec = {"defaultBackend": backend, **spec}
    return manifest("Ingress", "a", "networking.k8s.io/v1", spec=spec)


CLAIM = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}}
PROBE = {"ports": [{"name": "http", "containerPort": 80}]}
PROBE |= {"readinessProbe": {"httpGet": {"port": "htp"}}}
VOLUME = {"name": "v", "persistentVolumeClaim": {"claimName": "data"}}


@pytest.mark.parametrize(
    ("written", "expected"),
    [
        (deployment("a", reads("setings", "x")), '"setings" exists; did you mean "settings"?'),
        (deployment("a", reads("settings", "colr")), 'key "colr"; did you mean "color"?'),
        (deployment("a", reads("keys", "x", "secretKeyRef")), 'Secret "keys" has the key "x"'),
        (deployment("a", {}, volumes=[VOLUME]), 'PersistentVolumeClaim "data" exists'),
        (deployment("a", {}, serviceAccountName="robot"), 'ServiceAccount "robot" exists'),
        (deployment("a", {}, priorityClassName="zz"), 'PriorityClass "zz" exists'),
        (deployment("a", {}, runtimeClassName="zz"), 'RuntimeClass "zz" exists'),
        (deployment("a", PROBE), 'does not declare; did you mean "http"?'),
        (
            manifest("PersistentVolumeClaim", "a", spec={**CLAIM, "storageClassName": "zz"}),
            'StorageClass "zz" exists',
        ),
        (service("a", "shp"), "no workload's template; did you mean app=shop?"),
        (service("a", "shop", "htp"), 'that it selects; did you mean "http"?'),
        (ingress("shp", "web"), 'Service "shp" exists; did you mean "shop"?'),
        (ingress("shop", "webb"), 'has the port "webb"; did you mean "web"?'),
        (ingress("shop", "web", ingressClassName="zz"), 'IngressClass "zz" exists'),
    ],
)
def test_a_broken_reference_warns(
    cluster: HollowCluster, written: dict[str, Any], expected: str
) -> None:
    (warning,) = warnings(cluster, "apply --dry-run=server", written)
    assert warning.startswith(f"{written['kind'].lower()}/a: ")
    assert warning.endswith(expected)


def test_optional_and_unchanged_references_do_not_warn(cluster: HollowCluster) -> None:
    assert not warnings(cluster, "apply", deployment("b", reads("none", "x", optional=True)))
    assert warnings(cluster, "apply", deployment("b", reads("none", "x")))
    assert not warnings(cluster, "apply", deployment("b", reads("none", "x") | {"image": "web:2"}))


def test_pods_with_the_same_spec_each_warn(cluster: HollowCluster) -> None:
    spec = {"containers": [{"name": "c", "image": "web:1", **reads("none", "x")}]}
    pods = [manifest("Pod", name, spec=spec) for name in "ab"]
    assert warnings(cluster, "create --dry-run=server", *pods) == [
        f'pod/{name}: it cannot start until the ConfigMap "none" exists' for name in "ab"
    ]


@pytest.mark.parametrize("command", ["apply", "apply --server-side", "create"])
def test_the_other_objects_of_the_command_count(cluster: HollowCluster, command: str) -> None:
    command += " --dry-run=server"
    later = manifest("ConfigMap", "later", data={"color": "red"})
    assert not warnings(
        cluster, command, service("c", "c"), deployment("c", reads("later", "color")), later
    )
    (warning,) = warnings(cluster, command, deployment("c", reads("later", "colr")), later)
    assert warning.endswith('"later" has the key "colr"; did you mean "color"?')


def test_a_caller_learns_nothing_about_objects_that_it_may_not_read(cluster: HollowCluster) -> None:
    rules = [
        {"apiGroups": ["", "apps"], "resources": ["services", "deployments"], "verbs": ["create"]},
        {"apiGroups": [""], "resources": ["configmaps"], "verbs": ["get"]},
    ]
    rbac = "rbac.authorization.k8s.io/v1"
    grant = {"roleRef": {"kind": "Role", "name": "r"}, "subjects": [{"kind": "User", "name": "u"}]}
    role, binding = manifest("Role", "r", rbac, rules=rules), manifest("RoleBinding", "r", rbac)
    warnings(cluster, "apply", role, binding | grant)
    assert warnings(
        cluster,
        "create --dry-run=server --as=u",
        deployment("d", reads("keys", "pasword", "secretKeyRef")),
        deployment("e", reads("kes", "x", "secretKeyRef")),
        deployment("f", reads("setings", "x")),
        service("g", "nothing"),
    ) == ['deployment/f: its pods cannot start until the ConfigMap "setings" exists']


def test_warnings_are_limited(cluster: HollowCluster) -> None:
    container = {"envFrom": [{"secretRef": {"name": f"s{n}"}} for n in range(300)]}
    assert len(warnings(cluster, "apply --dry-run=server", deployment("h", container))) == 10


def test_annotations_without_effect_warn(cluster: HollowCluster) -> None:
    written = deployment("i", {})
    written["metadata"]["annotations"] = {
        "holdfast.dev/roll-on-changes": "true",
        "configmap.reloader.stakater.com/reload": "settings",
    }
    misspelled, unread = warnings(cluster, "apply --dry-run=server", written)
    assert misspelled.endswith('did you mean "holdfast.dev/roll-on-change"?')
    assert "a change of configmap/settings starts no rollout" in unread
