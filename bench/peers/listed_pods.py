"""The pods of the `list` rows, which have the same content in both systems.

The client writes their status itself, because the two systems' simulated nodes report different
details. It also sets the fields that admission would otherwise fill in differently.
"""

from __future__ import annotations

import hashlib
import ipaddress

import orjson

from bench.load import varied_pod
from holdfast.api import codec
from holdfast.api.values import times

REPLICAS = 50
"""How many pods have the same spec and labels."""
STARTS_PER_S = 10
_FIRST_START_S = 1_700_000_000
_CONDITIONS = (
    "PodReadyToStartContainers",
    "Initialized",
    "Ready",
    "ContainersReady",
    "PodScheduled",
)


def name(number: int) -> str:
    """Return the name of a pod."""
    return f"app-{number // REPLICAS}-{number}"


def pod(number: int) -> bytes:
    """Return the JSON of a pod with two containers, which no scheduler touches."""
    workload = f"app-{number // REPLICAS}"
    message = varied_pod(workload)
    message.metadata.name, message.metadata.labels["app"] = name(number), workload
    message.spec.schedulerName = "none"
    message.spec.automountServiceAccountToken = False
    message.spec.serviceAccountName = "default"
    message.spec.tolerations.add(operator="Exists", effect="NoExecute")
    return codec.to_json_bytes(message)


def status_patch(number: int, restarts: int) -> bytes:
    """Return a merge patch that makes a pod Running, with its own addresses and container IDs."""
    since = times.time_text(_FIRST_START_S + number // STARTS_PER_S)
    pod_ip = str(ipaddress.ip_address("100.64.0.1") + number)
    host_ip = str(ipaddress.ip_address("10.0.0.1") + number % 1000)
    containers = [
        {
            "name": container,
            "image": "registry.example.com/team/application:v1.24.3",
            "imageID": f"registry.example.com/team/application@sha256:{_digest(container)}",
            "containerID": f"containerd://{_digest(container, number, restarts)}",
            "state": {"running": {"startedAt": since}},
            "restartCount": restarts,
            "ready": True,
            "started": True,
        }
        for container in ("main", "side")
    ]
    status = {
        "phase": "Running",
        "conditions": [
            {"type": type_, "status": "True", "lastTransitionTime": since} for type_ in _CONDITIONS
        ],
        "hostIP": host_ip,
        "hostIPs": [{"ip": host_ip}],
        "podIP": pod_ip,
        "podIPs": [{"ip": pod_ip}],
        "startTime": since,
        "containerStatuses": containers,
    }
    return orjson.dumps({"status": status})


def _digest(*parts: object) -> str:
    return hashlib.sha256(repr(parts).encode()).hexdigest()
