"""Everyday failures, and the root cause that `holdfast why` and the dashboard must give for each.

`failing` causes all of them at once, on a cluster that was started with `up --nodes 2`. They are in
the namespace `NAMESPACE`, apart from those that need a quota or a policy for a whole namespace.
The workloads in `BYSTANDERS` are fine, and must not be listed as problems.
"""

from __future__ import annotations

import contextlib
import json
import os
import signal
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any

import psutil

from tests.support.cluster import Cluster
from tests.support.ingress_world import key_pair
from tests.support.objects import deployment_manifest, manifest, service_manifest

NAMESPACE = "failures"
IMAGE = "localhost/holdfast-demo:1"
HEALTHY_NODE, LOST_NODE = "node-1", "node-2"
WAIT_S = 400.0
POLL_S = 2.0

Manifest = dict[str, Any]


@dataclass(frozen=True)
class EverydayFailure:
    """One failure."""

    title: str
    subject: str
    """The object at which it is listed, as TYPE/NAME."""
    cause: tuple[str, ...]
    """The texts that its cause must contain."""
    manifests: Sequence[Manifest] = ()
    action: Callable[[Cluster], None] | None = None
    """Causes the failure, once the manifests are applied."""
    namespace: str = NAMESPACE

    @property
    def path(self) -> str:
        """The object's name in the output of `holdfast why -A`."""
        return f"{self.namespace}/{self.subject}".removeprefix("/")


def deployment(
    name: str,
    replicas: int = 1,
    volumes: Sequence[Manifest] = (),
    annotations: Manifest | None = None,
    **container: Any,
) -> Manifest:
    spec = {
        "nodeSelector": {"kubernetes.io/hostname": HEALTHY_NODE},
        "terminationGracePeriodSeconds": 1,
        "volumes": volumes,
        "containers": [{"name": "app", "image": IMAGE, **container}],
    }
    return deployment_manifest(name, spec, {"annotations": annotations or {}}, replicas=replicas)


def shell(script: str) -> list[str]:
    return ["sh", "-c", script]


def _from_secret(name: str, key: str) -> list[Manifest]:
    return [{"name": "PASSWORD", "valueFrom": {"secretKeyRef": {"name": name, "key": key}}}]


def _break_configuration(lab: Cluster) -> None:
    lab.holdfast("rollout", "status", "deployment/bad-config", "-n", NAMESPACE, "--timeout=110s")
    lab.holdfast("patch", "configmap/settings", "-n", NAMESPACE, "-p", '{"data":{"MODE":"fsat"}}')


def ingress(name: str, service: str, **spec: Any) -> Manifest:
    backend = {"service": {"name": service, "port": {"number": 80}}}
    paths = [{"path": "/", "pathType": "Prefix", "backend": backend}]
    rules = [{"host": f"{name}.example", "http": {"paths": paths}}]
    return manifest(_NETWORKING, "Ingress", name, spec={"rules": rules, **spec})


def _isolation(name: str, app: str, direction: str) -> Manifest:
    spec = {"podSelector": {"matchLabels": {"app": app}}, "policyTypes": [direction]}
    return manifest(_NETWORKING, "NetworkPolicy", name, spec=spec)


def visited(name: str, handler: str) -> list[Manifest]:
    """Return a server with a CGI script, which keeps requesting itself through the gateway."""
    script = (
        f"mkdir /tmp/cgi-bin; printf '#!/bin/sh\\n{handler}' >/tmp/cgi-bin/page; "
        "chmod +x /tmp/cgi-bin/page; httpd -p 8080 -h /tmp; while sleep 1; do "
        f"timeout 8 wget -q -O /dev/null --header 'Host: {name}.example' "
        "http://holdfast-ingress.kube-system/cgi-bin/page; done"
    )
    return [
        deployment(name, command=shell(script)),
        service_manifest(name, name),
        ingress(name, name),
    ]


def _delete_held_namespace(lab: Cluster) -> None:
    held = manifest("v1", "ConfigMap", "held")
    held["metadata"]["finalizers"] = ["example.com/never"]
    lab.holdfast("create", "namespace", "abandoned")
    lab.holdfast("create", "-n", "abandoned", "-f", "-", stdin=json.dumps(held))
    lab.holdfast("delete", "namespace", "abandoned", "--wait=false")


def _signal_agent(lab: Cluster, number: int) -> None:
    for pid in lab.pids("holdfast.node"):
        if LOST_NODE in psutil.Process(pid).cmdline():
            os.kill(pid, number)


_DATA = [{"name": "data", "mountPath": "/data"}]
_NETWORKING = "networking.k8s.io/v1"
_CERTIFICATE = {key: pem.decode() for key, pem in key_pair("blog.example").items()}
_MIGRATION = deployment("migrate", command=shell("echo table $((6 * 7)) is missing; exit 3"))
_FAILING_JOB = {
    "backoffLimit": 1,
    "template": {"spec": {**_MIGRATION["spec"]["template"]["spec"], "restartPolicy": "OnFailure"}},
}
_NAMESPACES = {
    NAMESPACE: {},
    "limited": {},
    "restricted": {"pod-security.kubernetes.io/enforce": "restricted"},
}
"""Each namespace and its labels."""

FAILURES = (
    EverydayFailure(
        "bad image",
        "deployment/bad-image",
        ('the image "127.0.0.1:1/shop:v2"', "cannot be pulled"),
        [deployment("bad-image", 2, image="127.0.0.1:1/shop:v2")],
    ),
    EverydayFailure(
        "bad configuration",
        "deployment/bad-config",
        ("settings changed", "exit code 2"),
        [
            manifest("v1", "ConfigMap", "settings", data={"MODE": "fast"}),
            deployment(
                "bad-config",
                annotations={"holdfast.dev/roll-on-change": "true"},
                envFrom=[{"configMapRef": {"name": "settings"}}],
                command=shell('[ $MODE = fast ] && exec sleep 9999; echo "bad MODE $MODE"; exit 2'),
            ),
        ],
        _break_configuration,
    ),
    EverydayFailure(
        "missing Secret",
        "deployment/no-secret",
        ('"database" not found',),
        [deployment("no-secret", env=_from_secret("database", "password"))],
    ),
    EverydayFailure(
        "missing key",
        "deployment/no-key",
        ("key pasword", "mail"),
        [
            manifest("v1", "Secret", "mail", stringData={"password": "example"}),
            deployment("no-key", env=_from_secret("mail", "pasword")),
        ],
    ),
    EverydayFailure(
        "OOM kill",
        "deployment/out-of-memory",
        ("more memory than its limit",),
        [
            deployment(
                "out-of-memory",
                command=shell("sleep 2; exec dd if=/dev/zero of=/dev/null bs=200M"),
                resources={"limits": {"memory": "32Mi"}},
            )
        ],
    ),
    EverydayFailure(
        "failing readiness probe",
        "deployment/unready",
        ("readiness probe (GET /healthz on port 8080)", "404"),
        [
            deployment(
                "unready",
                readinessProbe={"httpGet": {"path": "/healthz", "port": 8080}, "timeoutSeconds": 9},
            ),
            service_manifest("unready", "unready"),
        ],
    ),
    EverydayFailure(
        "failing liveness probe",
        "deployment/not-live",
        ("liveness probe (TCP port 81)",),
        [deployment("not-live", livenessProbe={"tcpSocket": {"port": 81}, "periodSeconds": 1})],
    ),
    EverydayFailure(
        "wrong command",
        "deployment/wrong-command",
        ("could not be started", "/bin/serve"),
        [deployment("wrong-command", command=["/bin/serve"])],
    ),
    EverydayFailure(
        "exceeded quota",
        "deployment/over-quota",
        ("exceeded quota: small",),
        [
            manifest("v1", "ResourceQuota", "small", spec={"hard": {"pods": "0"}}),
            deployment("over-quota"),
        ],
        namespace="limited",
    ),
    EverydayFailure(
        "rejected by Pod Security",
        "deployment/insecure",
        ("violates PodSecurity", "restricted"),
        [deployment("insecure")],
        namespace="restricted",
    ),
    EverydayFailure(
        "blocked connection",
        "deployment/client",
        ("NetworkPolicy denied a connection", "port 8080", "lockdown"),
        [
            manifest(
                _NETWORKING,
                "NetworkPolicy",
                "lockdown",
                spec={"podSelector": {"matchLabels": {"app": "backend"}}},
            ),
            deployment("backend"),
            service_manifest("backend", "backend"),
            deployment(
                "client",
                command=shell(
                    "until timeout 3 wget -q -O /tmp/up http://backend; do rm -f /tmp/up; sleep 2; "
                    "done; sleep 9999"
                ),
                readinessProbe={"exec": {"command": ["test", "-s", "/tmp/up"]}},
            ),
        ],
    ),
    EverydayFailure(
        "wrong targetPort",
        "service/wrong-port",
        ("targetPort 80/TCP", "declare 8080/TCP"),
        [
            deployment("web", ports=[{"containerPort": 8080}]),
            service_manifest("wrong-port", "web", 80),
        ],
    ),
    EverydayFailure(
        "selector that matches nothing",
        "service/wrong-selector",
        ("selector app=wbe matches no pod",),
        [service_manifest("wrong-selector", "wbe")],
    ),
    EverydayFailure(
        "requests that fit no node",
        "deployment/too-large",
        ("can take it", "cpu"),
        [deployment("too-large", resources={"requests": {"cpu": "900"}})],
    ),
    EverydayFailure(
        "full volume",
        "deployment/full-volume",
        ('volume "data" is full',),
        [
            deployment(
                "full-volume",
                volumes=[{"name": "data", "emptyDir": {"medium": "Memory", "sizeLimit": "2Mi"}}],
                volumeMounts=_DATA,
                command=shell("cat /dev/zero >/data/journal; sleep 9999"),
            )
        ],
    ),
    EverydayFailure(
        "unbound claim",
        "persistentvolumeclaim/unbound",
        ('storage class "ssd" does not exist',),
        [
            manifest(
                "v1",
                "PersistentVolumeClaim",
                "unbound",
                spec={
                    "storageClassName": "ssd",
                    "accessModes": ["ReadWriteOnce"],
                    "resources": {"requests": {"storage": "1Gi"}},
                },
            ),
            deployment(
                "needs-claim",
                volumes=[{"name": "data", "persistentVolumeClaim": {"claimName": "unbound"}}],
                volumeMounts=_DATA,
            ),
        ],
    ),
    EverydayFailure(
        "Ingress to a missing Service",
        "ingress/no-backend",
        ("Service", "gone"),
        [ingress("no-backend", "gone")],
    ),
    EverydayFailure(
        "server errors",
        "deployment/erring",
        ("through ingress/erring failed", "server errors"),
        visited("erring", "echo HTTP/1.0 500 Error; echo"),
    ),
    EverydayFailure(
        "no answer",
        "deployment/hanging",
        ("through ingress/hanging failed", "did not answer"),
        visited("hanging", "sleep 30"),
    ),
    EverydayFailure(
        "blocked gateway",
        "deployment/walled",
        ("through ingress/walled failed", "NetworkPolicy denies the gateway"),
        [_isolation("wall", "walled", "Ingress"), *visited("walled", "echo")],
    ),
    EverydayFailure(
        "blocked DNS",
        "deployment/no-dns",
        ("cannot resolve names", "no-egress"),
        [
            _isolation("no-egress", "no-dns", "Egress"),
            deployment("no-dns", command=shell("while sleep 2; do nslookup web; done")),
        ],
    ),
    EverydayFailure(
        "wrong certificate",
        "ingress/secure",
        ("the certificate is for blog.example, not for secure.example",),
        [
            manifest("v1", "Secret", "blog", stringData=_CERTIFICATE),
            ingress("secure", "web", tls=[{"hosts": ["secure.example"], "secretName": "blog"}]),
        ],
    ),
    EverydayFailure(
        "failed Job",
        "job/migrate",
        ("backoff limit",),
        [manifest("batch/v1", "Job", "migrate", spec=_FAILING_JOB)],
    ),
    EverydayFailure(
        "stuck namespace",
        "namespace/abandoned",
        ("configmap/held", "example.com/never"),
        action=_delete_held_namespace,
        namespace="",
    ),
    EverydayFailure(
        "lost node",
        f"node/{LOST_NODE}",
        ("its agent does not answer",),
        action=lambda lab: _signal_agent(lab, signal.SIGSTOP),
        namespace="",
    ),
)
BYSTANDERS = (
    deployment("idle", 0),
    service_manifest("idle", "idle"),
    service_manifest("web", "web"),
)


def listed_causes(lab: Cluster, *flags: str) -> dict[str, str]:
    """Return the cause of each problem that Overview.Problems lists, by path, in its order."""
    lines = lab.holdfast("why", "-A", *flags).splitlines()
    lines = [line for line in lines if not line.startswith(" ")]  # Steps are indented.
    return {line.partition(": ")[0]: line.partition(": ")[2] for line in lines if ": " in line}


def unexplained(causes: dict[str, str]) -> list[str]:
    """Return the titles of the failures that are not listed with their root cause."""
    return [
        failure.title
        for failure in FAILURES
        if not all(text in causes.get(failure.path, "") for text in failure.cause)
    ]


def apply_failures(lab: Cluster) -> None:
    items = [manifest("v1", "Namespace", name) for name in _NAMESPACES]
    for item, labels in zip(items, _NAMESPACES.values(), strict=True):
        item["metadata"]["labels"] = labels
    placed = [(f.namespace, item) for f in FAILURES for item in f.manifests]
    placed += [(NAMESPACE, item) for item in BYSTANDERS]
    items += [{**m, "metadata": {**m["metadata"], "namespace": name}} for name, m in placed]
    # The workloads come second, so that none of them gets ahead of a quota or a policy.
    for is_workload in (False, True):
        batch = [item for item in items if (item["kind"] == "Deployment") == is_workload]
        lab.apply(*batch)


@contextlib.contextmanager
def failing(lab: Cluster) -> Iterator[dict[str, str]]:
    """Cause all failures, and yield the listed causes once each is there with its root cause.

    At the end the lost node comes back, so that the cluster can be stopped. The objects stay.
    """
    apply_failures(lab)
    try:
        for failure in FAILURES:
            if failure.action:
                failure.action(lab)
        deadline = time.monotonic() + WAIT_S
        while missing := unexplained(causes := listed_causes(lab)):
            assert time.monotonic() < deadline, f"{missing} in {json.dumps(causes, indent=1)}"
            time.sleep(POLL_S)
        yield causes
    finally:
        _signal_agent(lab, signal.SIGCONT)
