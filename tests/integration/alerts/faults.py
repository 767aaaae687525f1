"""The faults of the suite `alerts`, with their causes and their repairs.

They are the everyday failures of the suite `observability`, and those below, which happen to
something that has worked before.
"""

from __future__ import annotations

import json
import time
from pathlib import Path

from holdfast.api.features.backups import backups
from holdfast.api.features.gateway.gateway import ISSUER_ANNOTATION
from holdfast.api.objects.dependencies import DEPENDS_ON
from holdfast.api.values import times
from holdfast.control.features.gateway.certificates.issuers import SETTINGS_NAME
from holdfast.control.features.gateway.certificates.secrets import ORDER_ANNOTATION
from tests.integration.observability import failures
from tests.integration.observability.failures import (
    LOST_NODE,
    Manifest,
    deployment,
    ingress,
    shell,
    visited,
)
from tests.machines.light.federations import ClusterPair
from tests.support.cluster import HOLDFAST, Cluster
from tests.support.ingress_world import key_pair
from tests.support.objects import manifest, service_manifest

DAY_S = 86400
CAUSES = {failure.path: failure.cause for failure in failures.FAILURES} | {
    "default/deployment/db": ("exit code 7",),
    "default/deployment/release": ("rolled back",),
    "default/cronjob/report": ("it failed", "exit code 4"),
    "default/ingress/aging": ("has not been renewed", "no new certificate from gone"),
    "default/persistentvolumeclaim/journal": ("will be full within a day",),
    "default/horizontalpodautoscaler/writer": ("deployment/wirter does not exist",),
    "backup/hooked": ("it failed", "flush"),
    "backuprepository/locked": ("no-password",),
    "cluster/backups": ("the newest backup was taken 8d ago",),
    "standby/west": ("the newest backup is older than",),
    "federationmember/west": ("cannot reach the control node",),
}
"""For each object that gets an alert, as `why -A` names it, the texts that its cause contains."""
_OURS = "holdfast.dev/v1"
_WRITER = """while sleep 3; do
  [ -e /data/leak ] && head -c $(( $(stat -f -c '%a * %S' /data) / 120 )) /dev/zero >>/data/leak
done"""
"""It slows down as the space shrinks, so that the volume is always six minutes from being full."""


def apply(
    lab: Cluster, *manifests: Manifest, namespace: str = "default", wait: bool = False
) -> None:
    """Apply some objects with one command."""
    flags = ("-n", namespace, *(("--wait", "--timeout=300s") if wait else ()))
    text = "\n---\n".join(map(json.dumps, manifests))
    lab.run(HOLDFAST, "apply", *flags, "-f", "-", stdin=text, timeout_s=330)


def _database(script: str) -> Manifest:
    database = deployment("db", command=shell(script), readinessProbe={"tcpSocket": {"port": 8080}})
    database["spec"]["strategy"] = {"type": "Recreate"}
    return database


def _breakable(*, is_broken: bool) -> list[Manifest]:
    """Return the objects that one apply breaks, and another repairs."""
    job = deployment("report", command=shell("exit 4" if is_broken else "true"))["spec"]["template"]
    job["spec"]["restartPolicy"] = "Never"
    runs = {"schedule": "* * * * *", "jobTemplate": {"spec": {"backoffLimit": 0, "template": job}}}
    target = {"apiVersion": "apps/v1", "kind": "Deployment"}
    scaler = {
        "maxReplicas": 1,
        "scaleTargetRef": target | {"name": "wirter" if is_broken else "writer"},
    }
    supervised = {"holdfast.dev/auto-rollback": "true", "holdfast.dev/rollback-window": "10s"}
    server = "echo ok >/tmp/index.html; exec httpd -f -p 8080 -h /tmp"
    standby = {"repository": "west", "maxAgeSeconds": 1 if is_broken else DAY_S}
    return [
        _database("exit 7" if is_broken else server),
        deployment(
            "release",
            annotations=supervised,
            command=shell("exit 5" if is_broken else server),
            readinessProbe={"tcpSocket": {"port": 8080}},
        ),
        manifest("batch/v1", "CronJob", "report", spec=runs),
        manifest("autoscaling/v2", "HorizontalPodAutoscaler", "writer", spec=scaler),
        manifest(_OURS, "Standby", "west", spec=standby),
    ]


def _users_of_the_database() -> list[Manifest]:
    """Return a Service, an Ingress, an objective and a dependant, which all fail with it."""
    visit = "wget -q -O /dev/null --header 'Host: db.example' http://holdfast-ingress.kube-system"
    script = (
        "httpd -p 8080 -h /tmp; while sleep 1; do "
        f"timeout 8 {visit} && touch /tmp/up || rm -f /tmp/up; done"
    )
    probe = {"httpGet": {"path": "/up", "port": 8080}, "timeoutSeconds": 9}
    objective = {"selector": {"app": "db"}, "latency": "10s", "percent": "99%", "mode": "Report"}
    return [
        service_manifest("db", "db"),
        ingress("db", "db"),
        manifest(_OURS, "ServiceLevelObjective", "db", spec=objective),
        deployment(
            "shop",
            annotations={DEPENDS_ON: "service/db"},
            command=shell(script),
            readinessProbe=probe,
        ),
    ]


def _residents_of_the_lost_node() -> list[Manifest]:
    residents = [deployment("many", 10), deployment("ordered", 2), deployment("daemon")]
    for resident, kind in zip(residents, ("Deployment", "StatefulSet", "DaemonSet"), strict=True):
        resident["kind"] = kind
        resident["spec"]["template"]["spec"]["nodeSelector"] = {"kubernetes.io/hostname": LOST_NODE}
    del residents[-1]["spec"]["replicas"]
    return [*residents, service_manifest("many", "many"), ingress("many", "many")]


def _writer(disk: Path) -> list[Manifest]:
    both, size = {"accessModes": ["ReadWriteOnce"], "storageClassName": ""}, {"storage": "64Mi"}
    volume = both | {"capacity": size, "hostPath": {"path": str(disk)}}
    return [
        manifest("v1", "PersistentVolume", "journal", spec=volume),
        manifest(
            "v1", "PersistentVolumeClaim", "journal", spec=both | {"resources": {"requests": size}}
        ),
        deployment(
            "writer",
            volumes=[{"name": "data", "persistentVolumeClaim": {"claimName": "journal"}}],
            volumeMounts=[{"name": "data", "mountPath": "/data"}],
            resources={"requests": {"cpu": "10m"}},
            command=shell(_WRITER),
        ),
    ]


def _tls_secret(name: str, host: str, age_days: int) -> Manifest:
    pair = key_pair(host, time.time() - age_days * DAY_S, days=90)
    return manifest("v1", "Secret", name, stringData={k: pem.decode() for k, pem in pair.items()})


def _aging_ingress(issuer: str) -> Manifest:
    aging = ingress("aging", "db", tls=[{"hosts": ["aging.example"], "secretName": "aging"}])
    aging["metadata"]["annotations"] = {ISSUER_ANNOTATION: issuer}
    return aging


def _backup(name: str, command: str) -> Manifest:
    hook = {"name": "flush", "selector": {"matchLabels": {"app": "writer"}}, "before": [command]}
    spec = {"repository": "main", "namespaces": ["default"], "hooks": [hook]}
    return manifest(_OURS, "Backup", name, spec=spec | {"excludedClaims": ["default/journal"]})


def _repository(name: str, directory: Path, secret: str = "password", **spec: bool) -> Manifest:
    access = {"url": str(directory / name), "secretRef": {"namespace": "default", "name": secret}}
    return manifest(_OURS, "BackupRepository", name, spec=access | spec)


def prepare(pair: ClusterPair, directory: Path, disk: Path) -> None:
    """Start what will be broken, and wait until it works."""
    password = manifest("v1", "Secret", "password", stringData={"password": "example"})
    applications = *_users_of_the_database(), *_residents_of_the_lost_node(), *_writer(disk)
    apply(pair.east, *applications, password, _repository("main", directory))
    apply(pair.west, password, _repository("west", directory), manifest("v1", "Namespace", "far"))
    first = manifest(_OURS, "Backup", "far", spec={"repository": "west", "namespaces": ["far"]})
    apply(pair.west, first, wait=True)
    rest = _repository("west", directory, readOnly=True), *_breakable(is_broken=False)
    apply(pair.east, *applications, *rest, wait=True)


def cause(pair: ClusterPair, directory: Path, disk: Path) -> None:
    """Cause all faults."""
    lab = pair.east
    (disk / "leak").touch()
    pair.cut()
    lab.node(LOST_NODE).ip("link", "set", "eth0", "down")
    issuers = {"gone": json.dumps({"directory": "https://127.0.0.1:1/dir"})}
    apply(lab, manifest("v1", "ConfigMap", SETTINGS_NAME, data=issuers), namespace="kube-system")
    aging = _tls_secret("aging", "aging.example", 70) | {"type": "kubernetes.io/tls"}
    aging["metadata"]["annotations"] = {ORDER_ANNOTATION: "earlier"}
    locked = _repository("locked", directory, "no-password")
    apply(
        lab,
        *_breakable(is_broken=True),
        aging,
        _aging_ingress("gone"),
        locked,
        _backup("hooked", "false"),
    )
    saved_at = times.time_text(int(time.time()) - 8 * DAY_S)
    lab.holdfast("annotate", "namespace/kube-system", f"{backups.SAVED_ANNOTATION}={saved_at}")
    failures.apply_failures(lab)  # It comes late, because its many pods keep the machine busy.
    for failure in failures.FAILURES:
        if failure.action and failure.subject != f"node/{LOST_NODE}":
            failure.action(lab)


def reconnect(pair: ClusterPair) -> None:
    """Bring back the lost node and the other cluster."""
    pair.heal()
    node = pair.east.node(LOST_NODE)
    node.ip("link", "set", "eth0", "up")
    node.ip("route", "replace", "default", "via", pair.east.node_cidr.replace("0/24", "1"))


def repair(lab: Cluster, directory: Path, disk: Path) -> None:
    """Repair the other faults as their owners would."""
    (disk / "leak").unlink()
    apply(
        lab,
        *_breakable(is_broken=False),
        _aging_ingress("cluster-ca"),
        _repository("locked", directory),
        _backup("again", "true"),
    )
    wrong = "bad-image out-of-memory unready not-live wrong-command too-large full-volume"
    apply(
        lab,
        *map(deployment, wrong.split()),
        *visited("erring", "echo; echo ok"),
        *visited("hanging", "echo; echo ok"),
        manifest("v1", "ConfigMap", "settings", data={"MODE": "fast"}),
        manifest("v1", "Secret", "database", stringData={"password": "example"}),
        manifest("v1", "Secret", "mail", stringData={"pasword": "example"}),
        *(service_manifest(name, "web") for name in ("wrong-port", "wrong-selector", "gone")),
        _tls_secret("blog", "secure.example", 1),
        namespace=failures.NAMESPACE,
    )
    policies = (f"networkpolicy/{name}" for name in ("lockdown", "wall", "no-egress"))
    unwanted = ("job/migrate", "deployment/needs-claim", "pvc/unbound", *policies)
    lab.holdfast("delete", "-n", failures.NAMESPACE, *unwanted)
    lab.holdfast("delete", "-n", "limited", "resourcequota/small")
    lab.holdfast("label", "namespace/restricted", "pod-security.kubernetes.io/enforce-")
    release = json.dumps({"metadata": {"finalizers": None}})
    lab.holdfast("patch", "-n", "abandoned", "configmap/held", "--type=merge", "-p", release)
