"""Apply the flags of `compose run` to its pod. Pod Security then decides, as for any pod."""

from __future__ import annotations

import os
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import TYPE_CHECKING

import click

from holdfast.api.core.v1.core_pb2 import Container, PersistentVolumeClaim, Pod, PodSpec, Volume
from holdfast.api.errors import Reason, tolerating
from holdfast.api.messages import remove_where
from holdfast.api.objects.pods import runtime_options, volume_fills
from holdfast.api.objects.storage import claims, size_limits
from holdfast.api.rpc.v1.sessions_pb2 import LogsRequest
from holdfast.applications.commands.images import progress
from holdfast.applications.compose import short_forms
from holdfast.applications.compose.errors import located
from holdfast.applications.model import names, one_off
from holdfast.applications.model.descriptions import CLAIM_SIZE
from holdfast.applications.model.service_workloads import template_of
from holdfast.cli import interactive, streams
from holdfast.system.files import accounts

if TYPE_CHECKING:
    from holdfast.applications.model.service_workloads import ServiceWorkload
    from holdfast.applications.operations.client import ApplicationClient

_NOBODY = 65534
_ACCOUNTS_BYTES_MAX = 8 << 20
_SEPARATOR = "-- groups --"


def extend(pod: Pod, extras: Container, workload: ServiceWorkload) -> None:
    """Add `extras` to the container, and the service's `post_start` hook."""
    (container,) = pod.spec.containers
    own, given = container.securityContext.capabilities, extras.securityContext.capabilities
    for present, opposed in ((own.add, given.drop), (own.drop, given.add)):
        if overruled := {*present} & {*opposed}:
            present[:] = [each for each in present if each not in overruled]
    container.MergeFrom(extras)
    if (hooks := one_off.main_container(workload, container.name).lifecycle).HasField("postStart"):
        container.lifecycle.postStart.CopyFrom(hooks.postStart)


async def check_name(cluster: ApplicationClient, name: str) -> None:
    """Raise ClickException if an earlier command has kept its pod under this name."""
    with tolerating(Reason.NOT_FOUND):
        taken = await cluster.client.get("pods", names.object_name(name), cluster.namespace)
        advice = f"holdfast delete pod {taken.metadata.name} {cluster.namespace_flags}"
        raise click.ClickException(f'the name "{name}" is already in use. To free it: {advice}')


def set_name(pod: Pod, name: str) -> None:
    """Give the container a name, and the pod the closest one that it can have."""
    pod.metadata.ClearField("generateName")
    pod.metadata.name = names.object_name(name)
    pod.metadata.annotations.update({names.ONE_OFF_ANNOTATION: name})


def use_aliases(pod: Pod, workload: ServiceWorkload) -> None:
    """Give the pod the labels by which the service's names resolve to it."""
    pod.metadata.labels.update(template_of(workload).metadata.labels)


def use_service_ports(pod: Pod, workload: ServiceWorkload) -> None:
    """Publish the ports of the node that the service's own pod has."""
    (container,) = pod.spec.containers
    container.ports.extend(one_off.main_container(workload, container.name).ports)


def publish(container: Container, mappings: Iterable[str]) -> None:
    """Publish ports, each given as in the key `ports`. Raises ApiError."""
    with located("--publish"):
        for port in (each for text in mappings for each in short_forms.ports(text)):
            if not port["published"].isdecimal():
                raise ValueError(f"name one port of the node, as in 8080:{port['target']}")
            container.ports.add(
                containerPort=port["target"],
                hostPort=int(port["published"]),
                hostIP=port["host_ip"] or None,
                protocol=port["protocol"].upper(),
            )


async def mount(
    cluster: ApplicationClient, pod: Pod, texts: Iterable[str], declared: Mapping[str, str]
) -> None:
    """Add mounts, each given as in the key `volumes`. `declared` has the files' claims."""
    spec = pod.spec
    for number, text in enumerate(texts):
        with located("--volume"):
            given = short_forms.volume(text)
            volume = await _volume(cluster, given["type"], given.get("source", ""), declared)
        volume.name = f"run-{number}"
        for other in spec.volumes:  # A pod that names a claim twice would never start.
            source = volume.volumeSource
            if source.HasField("persistentVolumeClaim") and other.volumeSource == source:
                volume.name = other.name
                break
        else:
            spec.volumes.append(volume)
        _set_mount(pod, volume.name, given["target"], read_only=given.get("read_only", False))


def _set_mount(pod: Pod, volume: str, path: str, *, read_only: bool) -> None:
    """Mount a volume in place of the service's own, whose fill does not apply to it."""
    (container,) = pod.spec.containers
    key = runtime_options.FILL_VOLUMES + container.name
    fills = volume_fills.parse(pod.spec, container, pod.metadata.annotations.pop(key, ""))
    if others := [each for each in fills if each.path != path]:
        pod.metadata.annotations[key] = volume_fills.format_all(others)
    remove_where(container.volumeMounts, lambda each: each.mountPath == path)
    container.volumeMounts.add(name=volume, mountPath=path, readOnly=read_only)


async def _volume(
    cluster: ApplicationClient, kind: str, source: str, declared: Mapping[str, str]
) -> Volume:
    volume = Volume()
    if not source:
        volume.volumeSource.emptyDir.SetInParent()
    elif kind == "volume":
        claim = declared.get(source, names.object_name(source))
        await _create_claim(cluster, claim)
        volume.volumeSource.persistentVolumeClaim.claimName = claim
    elif await _is_one_machine(cluster):
        path = Path(os.path.abspath(Path(source).expanduser()))  # noqa: PTH100
        volume.volumeSource.hostPath.path = str(path)
        volume.volumeSource.hostPath.type = "" if os.path.lexists(path) else "DirectoryOrCreate"
    else:
        raise ValueError(
            f"only an administrator whose nodes all run on this machine can mount {source}: pass"
            " the files through standard input or output, as with tar, or use `compose cp`"
        )
    return volume


async def _create_claim(cluster: ApplicationClient, name: str) -> None:
    """Create a claim unless it exists.

    As in Docker, a volume that is missing is created, and stays until someone deletes it.
    """
    with tolerating(Reason.NOT_FOUND):
        await cluster.client.get(claims.CLAIMS, name, cluster.namespace)
        return
    claim = PersistentVolumeClaim()
    claim.metadata.name = name
    claim.spec.accessModes.append("ReadWriteOnce")
    claim.spec.resources.requests.get_or_create("storage").string = CLAIM_SIZE
    claim.metadata.annotations[size_limits.NOMINAL_SIZE] = CLAIM_SIZE
    await cluster.client.create(claims.CLAIMS, claim, cluster.namespace)
    progress.report("Volume", name, "Created")


async def _is_one_machine(cluster: ApplicationClient) -> bool:
    from holdfast.applications.commands.releases import startup

    with tolerating(Reason.FORBIDDEN):
        nodes = (await cluster.client.list("nodes")).objects
        return 0 < len(nodes) == len(startup.local_nodes(nodes))
    return False


async def set_user(cluster: ApplicationClient, pod: Pod, wanted: str) -> None:
    """Run the container as USER or USER:GROUP. Raises ApiError."""
    user, _, group = (("0" if part == "root" else part) for part in wanted.partition(":"))
    context = pod.spec.containers[0].securityContext
    context.ClearField("runAsGroup")
    if accounts.is_id(user) and (not group or accounts.is_id(group)):
        context.runAsUser = int(user)  # The runtime finds the user's groups.
        if group:
            context.runAsGroup = int(group)
        return
    if (found := (await _read_accounts(cluster, pod)).find(wanted)) is None:
        raise click.ClickException(f'the image has no user or group "{wanted}"')
    context.runAsUser, context.runAsGroup = found.uid, found.gid


async def _read_accounts(cluster: ApplicationClient, model: Pod) -> accounts.UserDatabase:
    """Return the users and groups of an image.

    A pod can name its user only by number. Another pod looks it up in the mounted image.
    """
    (container,) = model.spec.containers
    script = f"cat /image/etc/passwd; echo; echo '{_SEPARATOR}'; cat /image/etc/group"
    reader = Container(name="accounts", image=names.TOOLS_IMAGE, command=["sh", "-c", script])
    reader.volumeMounts.add(name="image", mountPath="/image")
    context = reader.securityContext  # It satisfies every level of Pod Security.
    context.runAsUser, context.runAsNonRoot, context.allowPrivilegeEscalation = _NOBODY, True, False
    context.capabilities.drop.append("ALL")
    context.seccompProfile.type = "RuntimeDefault"
    spec = PodSpec(
        containers=[reader],
        restartPolicy="Never",
        automountServiceAccountToken=False,
        imagePullSecrets=model.spec.imagePullSecrets,
        nodeSelector=model.spec.nodeSelector,
    )
    image = spec.volumes.add(name="image").volumeSource.image
    image.reference, image.pullPolicy = container.image, container.imagePullPolicy or "IfNotPresent"
    pod = Pod(spec=spec)
    pod.metadata.generateName = "accounts-"
    client, namespace = cluster.client, cluster.namespace
    name = (pod := await client.create("pods", pod, namespace)).metadata.name
    try:
        await interactive.wait_for_pod(client, pod)
        request = LogsRequest(
            namespace=namespace, pod=name, follow=True, limit_bytes=_ACCOUNTS_BYTES_MAX
        )
        log = b"".join([frame.data async for frame in streams.log_frames(client, request)])
    finally:
        with tolerating(Reason.NOT_FOUND):
            await client.delete("pods", name, namespace)
    passwd, _, groups = log.decode(errors="replace").partition(_SEPARATOR)
    return accounts.UserDatabase(passwd, groups)
