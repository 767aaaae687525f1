"""Turns off or holds back what a copy would share with its original, whatever its namespace.

That is host names and addresses, the nodes' ports and directories, servers outside the namespace,
and work that starts by itself. The objects' references have already been rewritten.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import json
import re
from collections.abc import Container, Iterator

from holdfast.api import kinds
from holdfast.api.features.backups.restore.copies.references import secret_texts
from holdfast.api.features.backups.restore.objects import JOBS, POD_SPEC_PATHS, JsonObject, value_at
from holdfast.api.features.backups.restore.rewriting import discard
from holdfast.api.features.federation import placements
from holdfast.api.objects import machine_ports

_TRAFFIC = "it would compete for the original's host names and ports"
_DEPLOYS = "it would deploy to the same places as the original"
_SERVERS = "it leads to the same servers as the original"
_BACKUPS = "it would use the original's backups"
_HELD_BACK = {
    "ingresses.networking.k8s.io": _TRAFFIC,
    **{
        f"{plural}.gateway.networking.k8s.io": _TRAFFIC
        for plural in (
            *("gateways", "listenersets"),
            *("httproutes", "grpcroutes", "tlsroutes", "tcproutes", "udproutes"),
        )
    },
    **{f"ingressroute{suffix}.traefik.io": _TRAFFIC for suffix in ("s", "tcps", "udps")},
    "httpproxies.projectcontour.io": _TRAFFIC,
    "gateways.networking.istio.io": _TRAFFIC,
    "virtualservices.networking.istio.io": _TRAFFIC,
    "externaldns.k8s.io": _TRAFFIC,
    "endpoints": _SERVERS,
    "endpointslices.discovery.k8s.io": _SERVERS,
    placements.RESOURCE: _DEPLOYS,
    "kustomize.toolkit.fluxcd.io": _DEPLOYS,
    "helm.toolkit.fluxcd.io": _DEPLOYS,
    "imageupdateautomations.image.toolkit.fluxcd.io": _DEPLOYS,
    "fluxcd.controlplane.io": _DEPLOYS,
    "applications.argoproj.io": _DEPLOYS,
    "applicationsets.argoproj.io": _DEPLOYS,
    "velero.io": _BACKUPS,
    "k8up.io": _BACKUPS,
    "alertreceivers.holdfast.dev": "it would send alerts to the original's receivers",
}
"""Why a copy gets no objects of a resource, or of a whole API group."""
_BACKUP_PLURALS = ("backups", "backupschedules", "restores")
"""How the names of database operators' resources for backups end."""
_OWN_VOLUMES = frozenset(
    (
        "configMap",
        "secret",
        "projected",
        "downwardAPI",
        "image",
        "emptyDir",
        "ephemeral",
        "persistentVolumeClaim",
    )
)
"""The volume sources that no pod of another namespace can write."""
_ADDRESS = re.compile(r"(?<![\w.])\d+(?:\.\d+){3}(?!\w)|(?<![\w:])[0-9a-f]{1,4}:[0-9a-f:]+")


class HeldBackError(Exception):
    """An object must not be part of a copy. The message says why."""


def isolate(resource: str, tree: JsonObject, copy: str, addresses: Container[str]) -> list[str]:
    """Change an object of the namespace `copy` in place, and return a sentence for each change.

    `addresses` are the cluster IPs of the original's Services. Raises HeldBackError.
    """
    plural, _, group = resource.partition(".")
    if reason := _HELD_BACK.get(resource) or _HELD_BACK.get(group):
        raise HeldBackError(reason)
    if plural.endswith(_BACKUP_PLURALS):
        raise HeldBackError(_BACKUPS)
    if resource == "services":
        return list(_isolate_service(tree, copy))
    path = POD_SPEC_PATHS.get(resource)
    if path or resource in ("configmaps", "secrets") or kinds.is_custom(resource):
        _check_addresses(resource, tree, addresses)
    return list(_isolate_pod(value_at(tree, *path) or {})) if path else []


def suspend(resource: str, tree: JsonObject) -> list[str]:
    """Keep an object from repeating the original's work, and say so. Raises HeldBackError."""
    spec = tree.get("spec")
    if resource == "pods" and value_at(spec, "restartPolicy") in ("Never", "OnFailure"):
        raise HeldBackError("it would repeat the original's work")
    if resource in (JOBS, "cronjobs.batch") and spec and not spec.get("suspend"):
        spec["suspend"] = True
        return ["it is suspended, so that it does not repeat the original's work"]
    return []


def _check_addresses(resource: str, tree: JsonObject, addresses: Container[str]) -> None:
    content = {name: value for name, value in tree.items() if name != "metadata"}
    text = re.sub(r"\\.", " ", json.dumps([content, secret_texts(resource, tree)]))
    for address in _ADDRESS.findall(text):
        if address in addresses:
            raise HeldBackError(f"it names {address}, the address of a Service of the original")


def _isolate_service(service: JsonObject, copy: str) -> Iterator[str]:
    spec = service.get("spec") or {}
    name = spec.get("externalName")
    if name and not re.search(rf"^[\w-]+\.{copy}$|\.{copy}\.svc(\.|$)", name):
        raise HeldBackError(_SERVERS)
    if spec.get("loadBalancerClass") in (machine_ports.ONE_MACHINE, machine_ports.ALL_MACHINES):
        spec["type"] = "ClusterIP"
        discard(spec, "externalTrafficPolicy", *(f for f in spec if "loadbalancer" in f.lower()))
        yield "it has no ports of the machines"
    if spec.get("type") == "LoadBalancer":
        spec["type"] = "NodePort"
        discard(spec, *(field for field in spec if "loadbalancer" in field.lower()))
        yield "its type is NodePort instead of LoadBalancer"
    if spec.pop("externalIPs", None):
        if spec.get("type") != "NodePort":
            discard(spec, "externalTrafficPolicy")
        yield "it has no external IPs"
    annotations = service["metadata"].get("annotations") or {}
    if published := [key for key in annotations if key.startswith("external-dns.")]:
        discard(annotations, *published)
        yield "it has no annotations for ExternalDNS"


def _isolate_pod(spec: JsonObject) -> Iterator[str]:
    if spec.get("hostNetwork"):
        raise HeldBackError("it would use the original's ports in the node's network")
    containers = [*(spec.get("initContainers") or ()), *(spec.get("containers") or ())]
    for container in containers:
        ports = container.get("ports") or ()
        if [port for port in ports if port.pop("hostPort", None)]:
            for port in ports:
                discard(port, "hostIP")
            container["ports"] = [port for n, port in enumerate(ports) if port not in ports[:n]]
            yield f'the container "{container["name"]}" has no host ports'
    mounts = [mount for container in containers for mount in container.get("volumeMounts") or ()]
    for volume in spec.get("volumes") or ():
        if volume.keys() - {"name"} <= _OWN_VOLUMES:
            continue
        name, host_path = volume["name"], volume.get("hostPath") or {}
        # A read-only mount does not prevent writes to a socket or a device.
        is_socket = host_path.get("path", "").endswith(".sock")
        if is_socket or host_path.get("type") in ("Socket", "BlockDevice"):
            raise HeldBackError(f'its volume "{name}" is a socket or disk that the original uses')
        writable = [m for m in mounts if m["name"] == name and not m.get("readOnly")]
        for mount in writable:
            mount["readOnly"] = True
        if writable:
            yield f'the volume "{name}" is read-only, because it has the original\'s files'
