"""Turn a folder, an image or a Compose project into the request for a release.

The leader makes a dry run of the description first, so that a mistake is refused before anything is
built. It plans the release again when its turn comes, and only that plan counts.
"""

from __future__ import annotations

import math
from collections.abc import Callable
from typing import TYPE_CHECKING, NamedTuple, Protocol

import click
from click.core import ParameterSource

from holdfast.api.applications.v1.applications_pb2 import ReleaseOptions
from holdfast.api.core.v1.core_pb2 import Pod
from holdfast.api.errors import ApiError
from holdfast.applications.commands.projects import commits
from holdfast.applications.model import objects, privileges, records, request_errors
from holdfast.applications.model.service_workloads import template_of
from holdfast.applications.operations import operations

if TYPE_CHECKING:
    from holdfast.api.podsecurity.namespace_policy import NamespacePolicy
    from holdfast.api.rpc.v1.applications_pb2 import ReleasePlanReply
    from holdfast.applications.commands.releases.release_flags import ChangeOptions
    from holdfast.applications.model.descriptions import Description
    from holdfast.applications.model.observation import ObservedApplication
    from holdfast.applications.model.requests import ReleaseRequest
    from holdfast.applications.operations.client import ApplicationClient

UNLIMITED_START_S = 86400
"""The time for the start of a pod that `--timeout 0` allows."""


class DeployedState(NamedTuple):
    """What the cluster has of an application that is about to get a new description."""

    previous: Description | None
    observed: ObservedApplication


class ApplicationSource(Protocol):
    """The files and flags that describe an application. Methods raise ApiError."""

    @property
    def directory(self) -> str:
        """The folder whose Git commit the release names, or ""."""

    def describe(self, state: DeployedState) -> tuple[Description, list[str]]:
        """Return the description and the warnings. Before `build`, it has the earlier images."""

    async def build(self, state: DeployedState, /) -> None:
        """Build and push the images, and decide whatever else needs the cluster's help."""


def settings_of(
    release: ChangeOptions, *, allow_host_removal: bool, force_conflicts: bool
) -> ReleaseOptions:
    """Return what the flags of `release_flags.deploy` say to the leader."""
    settings = ReleaseOptions(
        allowDetach=release.allow_detach,
        allowHostRemoval=allow_host_removal,
        allowServiceRemoval=release.remove_orphans,
        forceConflicts=force_conflicts,
    )
    if click.get_current_context().get_parameter_source("timeout") is not ParameterSource.DEFAULT:
        settings.startSeconds = min(math.ceil(release.timeout), 2**31 - 1) or UNLIMITED_START_S
    return settings


async def prepare(
    application: ApplicationClient,
    source: ApplicationSource,
    options: ReleaseOptions,
    warn: Callable[[str], None],
    *,
    is_offline: bool = False,
    is_harmless: Callable[[DeployedState], bool] | None = None,
) -> ReleaseRequest:
    """Check and build an application, and return the request to release it. Raises ApiError.

    With `is_offline`, as in `--dry-run=client`, it only reads from the cluster. If `is_harmless`
    says that nothing is built or changed before the release, there is no dry run.
    """
    if not is_offline:
        await application.check_deployable()
    previous = await operations.latest_description(application)
    state = DeployedState(previous, await application.observe())
    is_checked = is_harmless is None or not is_harmless(state)
    if is_checked:
        draft = operations.describing(source.describe(state)[0], options)
        checks_pods = state.observed.policy.is_confined and not is_offline
        if plan := await _dry_run(application, draft, with_objects=checks_pods):
            await _check_pod_security(application, plan, state.observed.policy)
    await source.build(state)
    commit = await commits.describe(source.directory) if source.directory else ""
    if is_checked:  # A build takes long enough for a colleague to release something.
        state = state._replace(previous=await operations.latest_description(application))
    description, warnings = source.describe(state)
    for warning in warnings:
        warn(warning)
    return operations.describing(description, options, commit)


async def _dry_run(
    application: ApplicationClient, draft: ReleaseRequest, *, with_objects: bool
) -> ReleasePlanReply | None:
    """Return the plan of a draft, or None if it depends on unfinished releases. Raises ApiError."""
    try:
        return await application.preview(draft, with_objects=with_objects)
    except ApiError:
        # What the releases before this one leave behind may well make it right.
        if not any(map(records.is_busy, await application.releases())):
            raise
    return None


async def _check_pod_security(
    application: ApplicationClient, plan: ReleasePlanReply, policy: NamespacePolicy
) -> None:
    """Raise ApiError if the namespace forbids a pod among the plan's objects, if it has any.

    The release would find that too, but only after the build.
    """
    quiet = application.client.managed_by(application.client.manager)
    quiet.warned, rejections = None, {}
    from holdfast.applications.model import previews

    for planned in (each for each in plan.objects if each.HasField("service")):
        change = previews.change_of(planned)
        before, after = change.before, change.after
        if not (after and objects.has_pods(after)):
            continue
        if before and objects.template_of(before) == objects.template_of(after):
            continue
        template = template_of(objects.message_of(after))
        pod = Pod(metadata=template.metadata, spec=template.spec)
        pod.metadata.generateName = "check-"
        try:
            await quiet.create("pods", pod, application.namespace, dry_run=True)
        except ApiError as error:
            if privileges.POD_SECURITY in error.message:
                rejections[planned.service] = error.message
    if rejections:
        problems = privileges.explain(plan.description, application.namespace, policy, rejections)
        raise request_errors.error_of(problems)
