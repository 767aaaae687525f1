"""Compile the Job that brings a volume's assets up to date with a service's image.

The node does the work before the Job's container starts, which then only exits. The pods of the
services never ask for it, so no restart of an old pod and no one-off pod can change the assets.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from holdfast.api.batch.v1.batch_pb2 import Job, JobSpec
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects.pods import runtime_options
from holdfast.api.objects.pods.volume_fills import AssetSource, VolumeFill
from holdfast.applications.model import names, one_off

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import ServiceMount
    from holdfast.applications.model.service_workloads import ServiceWorkload

UPDATE_S_MAX = 900
"""How long an update may take, including the wait for a node."""
_CONTAINER, _VOLUME, _IMAGE = "assets", "assets", "image"
_NOBODY = 65534
_KEPT_FIELDS = frozenset(
    (
        *("nodeName", "nodeSelector", "affinity", "tolerations", "priorityClassName"),
        *("imagePullSecrets", "serviceAccountName", "automountServiceAccountToken", "hostUsers"),
    )
)
"""The fields of a service's pod that decide where it runs, and which images it may use."""


def job_name(mount: ServiceMount) -> str:
    """Return the same name in each release, so that a new Job ends one that is still at work."""
    return names.object_name(
        mount.volume, "assets", names.digest(f"{mount.volume}/{mount.subPath}")
    )


def asset_job(
    workload: ServiceWorkload,
    container: str,
    mount: ServiceMount,
    kept: Sequence[str],
    older: Sequence[str] = (),
) -> Job:
    """Return the Job for a mount of a workload's container. The images are as in `AssetSource`."""
    template = one_off.template_for(workload, (), container)
    spec, main = template.spec, template.spec.containers.pop()
    spec.CopyFrom(
        core.PodSpec(**{f.name: v for f, v in spec.ListFields() if f.name in _KEPT_FIELDS})
    )
    spec.restartPolicy, spec.terminationGracePeriodSeconds = "Never", 1
    claim = spec.volumes.add(name=_VOLUME).volumeSource.persistentVolumeClaim
    claim.claimName = mount.volume
    image = spec.volumes.add(name=_IMAGE).volumeSource.image
    image.reference, image.pullPolicy = main.image, main.imagePullPolicy or "IfNotPresent"
    spec.containers.append(_idle_container(mount, has_resources=main.HasField("resources")))
    fill = VolumeFill(mount.path, assets=AssetSource(_IMAGE, tuple(kept), tuple(older)))
    template.metadata.annotations.clear()
    template.metadata.annotations[runtime_options.FILL_VOLUMES + _CONTAINER] = str(fill)
    job = Job(spec=JobSpec(backoffLimit=0, activeDeadlineSeconds=UPDATE_S_MAX, template=template))
    job.metadata.name = job_name(mount)
    job.metadata.annotations[names.ASSETS_ANNOTATION] = mount.volume
    return job


def _idle_container(mount: ServiceMount, *, has_resources: bool) -> core.Container:
    container = core.Container(
        name=_CONTAINER,
        image=names.TOOLS_IMAGE,
        imagePullPolicy="IfNotPresent",
        command=["/bin/busybox", "true"],
    )
    security = container.securityContext
    security.runAsUser, security.runAsNonRoot = _NOBODY, True
    security.allowPrivilegeEscalation, security.seccompProfile.type = False, "RuntimeDefault"
    security.capabilities.drop.append("ALL")
    container.volumeMounts.add(
        name=_VOLUME, mountPath=mount.path, subPath=mount.subPath or None, readOnly=True
    )
    # A quota may require them. Those of the service might not fit beside its running pod.
    for amounts in (container.resources.requests, container.resources.limits) * has_resources:
        amounts.get_or_create("cpu").string = "100m"
        amounts.get_or_create("memory").string = "32Mi"
    return container
