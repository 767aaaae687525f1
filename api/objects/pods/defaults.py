"""Defaulting of pods and pod templates. It works in place, is idempotent and precedes validation.

Source: Kubernetes' pkg/apis/core/v1/defaults.go.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import TYPE_CHECKING

from holdfast.api.objects import requests
from holdfast.api.objects.pods.resources import HUGE_PAGES, is_pod_level
from holdfast.api.objects.storage import claim_spec
from holdfast.api.objects.storage.csi_migration import validation as cloud_rules
from holdfast.system.structures.sized_caches import sized_cache

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core

SCHEDULER = "default-scheduler"
SERVICE_ACCOUNT = "default"
GRACE_PERIOD_S = 30
TERMINATION_LOG = "/dev/termination-log"
FILE_MODE = 0o644
TOKEN_S = 3600
"""The default `expirationSeconds` of a projected service account token."""

# The grammar of image names (github.com/distribution/reference).
_HOST = re.compile(r"[A-Za-z0-9-]+(?:\.[A-Za-z0-9-]+)*(?::[0-9]+)?")
_IMAGE_ID = re.compile(r"[a-f0-9]{64}")  # an image ID, which is not a valid name
_COMPONENT = re.compile(r"[a-z0-9]+(?:(?:[._]|__|-+)[a-z0-9]+)*")


@sized_cache(1024)
def pull_policy(image: str) -> str:
    """Return the default pull policy: Always for the tag "latest" or no tag and no digest.

    Everything else gets IfNotPresent, including invalid names such as upper-case placeholders.
    """
    name, at_sign, _ = image.partition("@")
    path, colon, tag = name.rpartition(":")
    if not colon or "/" in tag:
        path, tag = name, "" if at_sign else "latest"
    host, slash, rest = path.partition("/")
    if slash and ("." in host or ":" in host or host == "localhost" or host != host.lower()):
        path = rest if _HOST.fullmatch(host) else ""
    is_valid = all(map(_COMPONENT.fullmatch, path.split("/"))) and not _IMAGE_ID.fullmatch(image)
    return "Always" if tag == "latest" and is_valid else "IfNotPresent"


def default_pod(pod: core.Pod) -> None:
    """Default a pod: its spec, derived fields, service account and initial status.

    Derived fields (see `set_derived_fields`) are set only in pods. In a template they would go
    stale: for example, a request copied from a limit would not change when the limit is lowered.
    """
    spec = pod.spec
    default_spec(spec)
    set_derived_fields(spec)
    if not spec.serviceAccountName:
        spec.serviceAccountName = spec.serviceAccount = SERVICE_ACCOUNT
    if not spec.HasField("enableServiceLinks"):
        spec.enableServiceLinks = True
    status = pod.status
    if not status.phase:
        status.phase = "Pending"
    if not status.qosClass:
        try:
            status.qosClass = requests.qos_class(pod)
        except ValueError:
            status.ClearField("qosClass")  # validation reports the bad quantity


def set_derived_fields(spec: core.PodSpec) -> None:
    """Set the derived fields: requests from limits, pod-level resources, and host ports."""
    for container in (*spec.initContainers, *spec.containers):
        if container.HasField("resources"):
            _default_requests(container.resources)
        if spec.hostNetwork:
            _default_host_ports(container)
    if spec.HasField("resources") and (spec.resources.requests or spec.resources.limits):
        try:
            _default_pod_level(spec, spec.resources)
        except ValueError:
            return  # validation reports the bad quantity


def default_spec(spec: core.PodSpec) -> None:
    """Apply the defaults that pods and templates share."""
    if not spec.restartPolicy:
        spec.restartPolicy = "Always"
    if not spec.dnsPolicy:
        spec.dnsPolicy = "ClusterFirst"
    if not spec.HasField("terminationGracePeriodSeconds"):
        spec.terminationGracePeriodSeconds = GRACE_PERIOD_S
    elif spec.terminationGracePeriodSeconds < 0:
        spec.terminationGracePeriodSeconds = 1
    if not spec.schedulerName:
        spec.schedulerName = SCHEDULER
    if not spec.HasField("securityContext"):
        spec.securityContext.SetInParent()
    _default_account(spec)
    for resources in (spec.overhead, spec.resources.limits, spec.resources.requests):
        requests.round_up(resources)
    for container in spec.containers:
        _default_container(container)
    for container in spec.initContainers:
        _default_container(container)
    for ephemeral in spec.ephemeralContainers:
        _default_container(ephemeral.ephemeralContainerCommon)
    for volume in spec.volumes:
        _default_volume(volume)


def _default_account(spec: core.PodSpec) -> None:
    """Keep serviceAccountName and its deprecated alias serviceAccount equal."""
    account = spec.serviceAccountName or spec.serviceAccount
    if account and not (spec.serviceAccountName and spec.serviceAccount == account):
        spec.serviceAccountName = spec.serviceAccount = account


def _default_container(container: core.Container | core.EphemeralContainerCommon) -> None:
    if not container.terminationMessagePath:
        container.terminationMessagePath = TERMINATION_LOG
    if not container.terminationMessagePolicy:
        container.terminationMessagePolicy = "File"
    if not container.imagePullPolicy:
        container.imagePullPolicy = pull_policy(container.image)
    if container.HasField("resources"):
        requests.round_up(container.resources.limits)
        requests.round_up(container.resources.requests)
    for port in container.ports:
        if not port.protocol:
            port.protocol = "TCP"
    for variable in container.env:
        source = variable.valueFrom
        if source.HasField("fieldRef") and not source.fieldRef.apiVersion:
            source.fieldRef.apiVersion = "v1"
    _default_handlers(container)


def _default_handlers(container: core.Container | core.EphemeralContainerCommon) -> None:
    for name in ("livenessProbe", "readinessProbe", "startupProbe"):
        if container.HasField(name):
            _default_probe(getattr(container, name))
    if container.HasField("lifecycle"):
        for hook in (container.lifecycle.postStart, container.lifecycle.preStop):
            if hook.HasField("httpGet"):
                _default_http(hook.httpGet)


def _default_host_ports(container: core.Container) -> None:
    """Default each hostPort to its containerPort, for a pod on the host network."""
    for port in container.ports:
        if not port.hostPort:
            port.hostPort = port.containerPort


def _default_requests(resources: core.ResourceRequirements) -> None:
    """Default each missing request to its limit."""
    requested = resources.requests
    for name, limit in resources.limits.items():
        if name not in requested:
            requested.get_or_create(name).CopyFrom(limit)


def _default_pod_level(spec: core.PodSpec, pod_level: core.ResourceRequirements) -> None:
    """Default pod-level resources from the containers' totals, or from the pod-level limits.

    Source: defaultHugePagePodLimits and defaultPodRequests.
    """
    for name, count in requests.of_containers(spec, "limits").items():
        is_set = name in pod_level.requests or name in pod_level.limits
        if name.startswith(HUGE_PAGES) and not is_set:
            pod_level.limits.get_or_create(name).string = requests.format_amount(name, count)
    if not pod_level.limits:
        return
    for name, count in requests.of_containers(spec, "requests").items():
        if name in (requests.CPU, requests.MEMORY) and name not in pod_level.requests:
            pod_level.requests.get_or_create(name).string = requests.format_amount(name, count)
    for name, limit in pod_level.limits.items():
        if is_pod_level(name) and name not in pod_level.requests:
            pod_level.requests.get_or_create(name).CopyFrom(limit)


def _default_http(get: core.HTTPGetAction) -> None:
    if not get.path:
        get.path = "/"
    if not get.scheme:
        get.scheme = "HTTP"


def _default_probe(probe: core.Probe) -> None:
    if probe.handler.HasField("grpc") and not probe.handler.grpc.HasField("service"):
        probe.handler.grpc.service = ""
    if probe.handler.HasField("httpGet"):
        _default_http(probe.handler.httpGet)
    for field, value in (
        ("timeoutSeconds", 1),
        ("periodSeconds", 10),
        ("successThreshold", 1),
        ("failureThreshold", 3),
    ):
        if not getattr(probe, field):
            setattr(probe, field, value)


def _default_volume(volume: core.Volume) -> None:
    source = volume.volumeSource
    cloud_rules.default(source)  # the defaults of in-tree cloud volumes, such as azureDisk
    volume_types = [field.name for field, _ in source.ListFields()]
    if not volume_types:
        source.emptyDir.SetInParent()
    for name in volume_types:
        if name in ("configMap", "secret", "projected", "downwardAPI"):
            file_source = getattr(source, name)
            if not file_source.HasField("defaultMode"):
                file_source.defaultMode = FILE_MODE
            if name == "downwardAPI":
                _default_downward_api_files(file_source.items)
            elif name == "projected":
                for part in file_source.sources:
                    _default_downward_api_files(part.downwardAPI.items)
                    token = part.serviceAccountToken
                    if part.HasField("serviceAccountToken") and not token.HasField(
                        "expirationSeconds"
                    ):
                        token.expirationSeconds = TOKEN_S
        elif name == "ephemeral" and source.ephemeral.HasField("volumeClaimTemplate"):
            claim_spec.default(source.ephemeral.volumeClaimTemplate.spec)
        elif name == "image" and not source.image.pullPolicy:
            source.image.pullPolicy = pull_policy(source.image.reference)
        elif name == "hostPath" and not source.hostPath.HasField("type"):
            source.hostPath.type = ""


def _default_downward_api_files(items: Iterable[core.DownwardAPIVolumeFile]) -> None:
    for item in items:
        if item.HasField("fieldRef") and not item.fieldRef.apiVersion:
            item.fieldRef.apiVersion = "v1"
