"""Run a command in a new pod of a deployed service, for `compose run` and `app run`."""

from __future__ import annotations

import asyncio
import contextlib
import json
import secrets
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, NamedTuple, cast

import click

from holdfast.api.apps.v1.apps_pb2 import Deployment
from holdfast.api.batch.v1.batch_pb2 import Job, JobSpec
from holdfast.api.core.v1.core_pb2 import Container, Pod, PodTemplateSpec, Secret
from holdfast.api.errors import Reason, tolerating
from holdfast.api.messages import remove_where
from holdfast.applications.commands.app import process_flags
from holdfast.applications.model import names, objects, one_off
from holdfast.applications.model.one_off import escape
from holdfast.cli import interrupts
from holdfast.system.process import concurrency

if TYPE_CHECKING:
    from holdfast.applications.model.service_workloads import ServiceWorkload
    from holdfast.applications.operations.client import ApplicationClient

_JOB_POD_S = 60.0
"""How long a Job may take to create its pod."""


class OneOffOptions(NamedTuple):
    """How a one-off pod runs."""

    env: Mapping[str, str]
    no_tty: bool
    rm: bool = True
    interactive: bool = True
    secrets: Sequence[Secret] = ()
    """Those that only this pod reads. They are created for it, and deleted with it."""


def pod_for(
    workload: ServiceWorkload,
    container_name: str,
    command: Sequence[str],
    entrypoint: Sequence[str] | None = None,
) -> Pod:
    """Return a pod that runs a command with a workload's image, variables and volumes."""
    name, runs_service = workload.metadata.name, not (command or entrypoint)
    is_exclusive = (
        isinstance(workload, Deployment)
        and workload.spec.strategy.type == "Recreate"
        and workload.spec.replicas
    )
    if is_exclusive and runs_service and objects.claims_of(objects.tree_of(workload)):
        raise click.UsageError(f"name a command: a second {name} must not run on the same volume")
    if runs_service and entrypoint is not None:
        raise click.UsageError("--entrypoint is empty, so name a command")
    template = one_off.template_for(workload, command, container_name)
    pod = Pod(metadata=template.metadata, spec=template.spec)
    pod.metadata.generateName = names.object_name(name, "run") + "-"
    pod.metadata.annotations.update({names.ONE_OFF_ANNOTATION: ""})
    if entrypoint is not None:
        pod.spec.containers[0].command[:] = map(escape, (*entrypoint, *command))
        del pod.spec.containers[0].args[:]
    return pod


async def run(application: ApplicationClient, pod: Pod, options: OneOffOptions) -> int:
    """Run the result of `pod_for`, attached to this process, and return its exit code.

    SIGINT and SIGTERM stop the pod, and raise click.Abort.
    """
    from holdfast.cli import interactive

    attached = process_flags.attachment(no_tty=options.no_tty, interactive=options.interactive)
    (container,) = pod.spec.containers
    container.stdin = container.stdinOnce = options.interactive
    container.tty = attached["tty"]
    client, created = application.client, await _create(application, pod, options, as_job=False)

    async def follow() -> int:
        started = await _until_started(application, created)
        return await interactive.attach_until_exit(client, started, container.name, attached)

    following = asyncio.create_task(follow())
    try:
        if await interrupts.is_interrupted(following):
            raise click.Abort
    finally:
        if options.rm or following.cancelled():
            await _delete(application, created)
    return following.result()


async def start(application: ApplicationClient, pod: Pod, options: OneOffOptions) -> Pod:
    """Start the result of `pod_for`, to run on its own. Only a Job can remove it afterwards."""
    pod.spec.containers[0].stdin = options.interactive
    created = await _create(application, pod, options, as_job=options.rm)
    return await _until_started(application, created)


async def _until_started(application: ApplicationClient, created: Pod | Job) -> Pod:
    """Return the pod of a one-off command once it has started.

    A command that has failed to start must not run later, so its pod is deleted.
    """
    from holdfast.cli import interactive

    try:
        if isinstance(created, Pod):
            return cast("Pod", await interactive.wait_for_pod(application.client, created))
        pod = await _pod_of(application, created)
        with tolerating(Reason.NOT_FOUND):  # It has ended, and was removed.
            await interactive.wait_for_pod(application.client, pod)
    except BaseException:
        await _delete(application, created)
        raise
    return pod


async def _pod_of(application: ApplicationClient, job: Job) -> Pod:
    from holdfast.applications.operations.client import follow_list

    labels = f"batch.kubernetes.io/controller-uid={job.metadata.uid}"
    listings = follow_list(application.client, "pods", application.namespace, labels=labels)
    with contextlib.suppress(TimeoutError):
        async with concurrency.timeout(_JOB_POD_S), contextlib.aclosing(listings):
            async for pods in listings:
                if pods:
                    return cast("Pod", pods[0])
    advice = f"holdfast events {application.namespace_flags}"
    raise click.ClickException(f"the command has got no pod. To see why: {advice}")


async def _delete(application: ApplicationClient, created: Pod | Job) -> None:
    resource, metadata = "pods" if isinstance(created, Pod) else "jobs.batch", created.metadata
    with tolerating(Reason.NOT_FOUND):
        await application.client.delete(resource, metadata.name, application.namespace)


async def _create(
    application: ApplicationClient, pod: Pod, options: OneOffOptions, *, as_job: bool
) -> Pod | Job:
    client, namespace, own = application.client, application.namespace, [*options.secrets]
    if options.env:
        own.append(_move_to_secret(options.env, pod.spec.containers[0]))
    message, resource, version = (
        (_job_for(pod), "jobs.batch", "batch/v1") if as_job else (pod, "pods", "v1")
    )
    if as_job:  # Otherwise only the Job's controller would learn that the pod is refused.
        await client.create("pods", pod, namespace, dry_run=True)
    try:
        for secret in own:
            await client.create("secrets", secret, namespace)
        created: Pod | Job = await client.create(resource, message, namespace)
    except BaseException:
        for secret in own:
            with tolerating(Reason.NOT_FOUND, Reason.FORBIDDEN):
                await client.delete("secrets", secret.metadata.name, namespace)
        raise
    owner = {"apiVersion": version, "kind": created.DESCRIPTOR.name}
    owner |= {"name": created.metadata.name, "uid": created.metadata.uid}
    patch = json.dumps({"metadata": {"ownerReferences": [owner]}}).encode()
    for secret in own:
        await client.patch("secrets", secret.metadata.name, namespace, "merge", patch)
    return created


def secret_name() -> str:
    """Return a new name for a Secret that only one pod reads."""
    return f"run-{secrets.token_hex(8)}"


def _move_to_secret(variables: Mapping[str, str], container: Container) -> Secret:
    """Set variables through a Secret, because the role `view` can read a pod."""
    secret = Secret()
    secret.metadata.name = secret_name()
    remove_where(container.env, lambda entry: entry.name in variables)
    for number, (name, value) in enumerate(variables.items()):
        secret.data.update({str(number): value.encode(errors="surrogateescape")})
        selector = container.env.add(name=name).valueFrom.secretKeyRef
        selector.localObjectReference.name, selector.key = secret.metadata.name, str(number)
    return secret


def _job_for(pod: Pod) -> Job:
    template = PodTemplateSpec(spec=pod.spec)
    template.metadata.labels.update(pod.metadata.labels)
    template.metadata.annotations.update(pod.metadata.annotations)
    job = Job(spec=JobSpec(backoffLimit=0, ttlSecondsAfterFinished=0, template=template))
    job.metadata.name, job.metadata.generateName = pod.metadata.name, pod.metadata.generateName
    # Without any label, it would get those of its pod, and count as a service.
    job.metadata.labels.update({names.MANAGED_BY: "holdfast-run"})
    return job
