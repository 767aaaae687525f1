"""The kinds of request, each as a function that returns the policy of its release.

A request is a deploy, a change of overrides or an undo. Its options can turn any of these into a
`compose up`, an adoption or a restore of data, whose functions therefore amend a policy.

The changes, the checks, the fallback and the steps of a plan follow from the policy. Their modules
must not decide by a request's kind or by its options.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Container, Iterable
from dataclasses import replace
from typing import TYPE_CHECKING

from holdfast.applications.model import descriptions, layouts, stored_variables
from holdfast.applications.model.merge import AllFields
from holdfast.applications.model.ownership import variables_key
from holdfast.applications.planner import compilation, transitions
from holdfast.applications.planner.policies import (
    CheckPolicy,
    CreationPolicy,
    HostCheck,
    ReleasePolicy,
    ReplicaPolicy,
    ServicePolicy,
    StartPolicy,
    WatchPolicy,
)

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import (
        ApplicationReleaseSpec,
        ApplicationSpec,
        ReleaseOptions,
    )
    from holdfast.applications.model.descriptions import Description
    from holdfast.applications.model.names import ObjectName


def policy_of(
    request: ApplicationReleaseSpec, description: Description, *, can_resume: bool
) -> ReleasePolicy:
    """Return the policy of a valid request that leads to `description`.

    `can_resume` is the result of `first_releases.can_resume`.
    """
    if request.HasField("description"):
        policy = deploy(request, description)
    elif request.HasField("undo"):
        policy = undo(request, description, resumes=can_resume)
    else:
        policy = change_of_overrides(request, description, resumes=can_resume)
    if request.options.unwatched:
        policy = compose_up(policy, description.spec)
    if request.options.adopts:
        policy = adoption(policy)
    if request.options.restoresData:
        policy = data_restore(policy)
    return policy


def deploy(request: ApplicationReleaseSpec, description: Description) -> ReleasePolicy:
    """Return the policy of a request that brings a description.

    Only a description brings back what was deleted, and only for the services that it is for.
    """
    options, spec, layout = request.options, description.spec, layouts.of(description.spec)
    policy = _common_policy(request, description, transitions.selected_services(request))
    scaled = _with_pod_mates(spec, options.scaledServices)
    services = dict(policy.services)
    for name in policy.selected:
        services[name] = replace(
            services[name],
            is_restated=True,
            creation=CreationPolicy.ALL,
            replicas=_replica_policy(options, layout, name, scaled),
            needs_pods=name == layout.web_service,
        )
    is_partial = options.services or options.inactiveServices or options.keepOrphans
    return replace(
        policy,
        services=services,
        shared=ServicePolicy(is_restated=True, creation=CreationPolicy.ALL),
        gives_variables_to_code=True,
        warns_of_unused_variables=True,
        reports_compiler_warnings=True,
        auto_rollback=True,
        forces_conflicts=options.forceConflicts,
        stated_fields=layout.stated_fields or AllFields(),
        recreates_claims=True,
        prunes_unrecorded=not is_partial,
        checks=CheckPolicy(
            dropped_hosts=HostCheck.NEVER if options.allowHostRemoval else HostCheck.IF_SERVED,
            removed_services=not options.allowServiceRemoval,
            unclear_uses=True,
            known_services=transitions.known_services(request),
            blanked_values=True,
            missing_values=True,
        ),
        retries_failure=True,
    )


def change_of_overrides(
    request: ApplicationReleaseSpec, description: Description, *, resumes: bool
) -> ReleasePolicy:
    """Return the policy of a command such as `app set` or `app host add`.

    What it sets or removes replaces the edits of the same thing. If it `resumes` a first release,
    it is for all services, so that their release commands run.
    """
    spec = description.spec
    requested = {service.name for service in spec.services if resumes}
    policy = _without_description(_common_policy(request, description, requested), resumes=resumes)
    by_secret: dict[ObjectName, list[str]] = {}
    for variable in stored_variables.by_service(request, description):
        by_secret.setdefault(variables_key(spec, variable.service), []).append(variable.name)
    by_container = {
        descriptions.container_name(spec, name): {*by_secret.get(variables_key(spec, name), ())}
        for name in policy.services
    }
    services = {
        name: replace(own, replaced_variables=by_container) for name, own in policy.services.items()
    }
    return replace(
        policy,
        services=services,
        warns_of_unused_variables=True,
        replaced_keys=by_secret,
        removed_hosts=frozenset(each.host for each in request.overrides.hosts if each.removed),
    )


def undo(
    request: ApplicationReleaseSpec, description: Description, *, resumes: bool
) -> ReleasePolicy:
    """Return the policy of a return to an earlier release, whose volumes must still exist."""
    policy = _without_description(_common_policy(request, description, ()), resumes=resumes)
    hosts = HostCheck.NEVER if request.options.allowHostRemoval else HostCheck.ALWAYS
    return replace(policy, checks=CheckPolicy(dropped_hosts=hosts, lost_claims=True))


def compose_up(policy: ReleasePolicy, spec: ApplicationSpec) -> ReleasePolicy:
    """Return a policy that behaves as Docker does.

    It starts stopped services, runs finished Jobs again, and leaves a failing service as it is. A
    release command or a check asks for a watched release nonetheless.
    """
    chosen = (each for each in spec.services if each.name in policy.selected)
    has_command = any(each.releaseCommand or each.checkCommand for each in chosen)
    services = dict(policy.services)
    for name in policy.selected:
        if services[name].start is StartPolicy.UNLESS_STOPPED:
            services[name] = replace(services[name], start=StartPolicy.ALWAYS)
    return replace(
        policy,
        services=services,
        auto_rollback=None if policy.auto_rollback is None else has_command,
        repeats_jobs=True,
        updates_assets=False,
        # It keeps orphans unless it is told not to, and a missing value is empty.
        checks=replace(
            policy.checks, removed_services=False, unclear_uses=False, missing_values=False
        ),
        watch=WatchPolicy.ALWAYS if has_command else WatchPolicy.IF_ASKED,
    )


def adoption(policy: ReleasePolicy) -> ReleasePolicy:
    """Return a policy for a description that only says what already runs, as after `app copy`.

    The release selects no service and starts no pod, and it has nothing to return to.
    """
    return replace(
        policy,
        gives_variables_to_code=False,
        warns_of_unused_variables=False,
        adopts_objects=True,
        updates_assets=False,
        prunes_unrecorded=False,
        watch=WatchPolicy.NEVER,
    )


def data_restore(policy: ReleasePolicy) -> ReleasePolicy:
    """Return a policy for the release of `app undo --restore-data`, which must start no pod."""
    return replace(policy, restores_data=True, updates_assets=False)


def _common_policy(
    request: ApplicationReleaseSpec, description: Description, requested: Container[str]
) -> ReleasePolicy:
    """Return a policy with the options that mean the same in every kind of request."""
    options, spec = request.options, description.spec
    selected = compilation.pod_owners(description, requested)
    recreated = _with_pod_mates(spec, options.recreatedServices)
    starts = _start_policies(options, spec, selected)
    services = {
        service.name: ServicePolicy(
            is_requested=service.name in requested,
            is_selected=service.name in selected,
            start=starts.get(service.name, StartPolicy.UNLESS_STOPPED),
            is_recreated=service.name in recreated,
        )
        for service in spec.services
    }
    return ReleasePolicy(
        services=services,
        shared=ServicePolicy(),
        ignored_scales=(spec.name,) if options.forceReplicas else (),
        allows_detach=options.allowDetach,
        named_variables=stored_variables.named_in(request),
    )


def _without_description(policy: ReleasePolicy, *, resumes: bool) -> ReleasePolicy:
    """Return a policy that creates only what is new, unless it completes a first release."""
    creation = CreationPolicy.ALL if resumes else CreationPolicy.NEW
    return replace(
        policy,
        services={name: replace(own, creation=creation) for name, own in policy.services.items()},
        shared=replace(policy.shared, creation=creation),
        resumes=resumes,
    )


def _start_policies(
    options: ReleaseOptions, spec: ApplicationSpec, selected: Container[str]
) -> dict[str, StartPolicy]:
    """Return the start policies that options ask for, by service."""
    starts, web = {}, layouts.of(spec).web_service
    if options.forceReplicas and web in selected:
        starts[web] = StartPolicy.ALWAYS
    starts |= dict.fromkeys(options.createdServices, StartPolicy.CREATED)
    return starts | dict.fromkeys(options.dormantServices, StartPolicy.DORMANT)


def _replica_policy(
    options: ReleaseOptions, layout: layouts.ApplicationLayout, service: str, scaled: Container[str]
) -> ReplicaPolicy:
    if not layout.keeps_scale:
        return ReplicaPolicy.ALWAYS if service in scaled else ReplicaPolicy.IF_EMPTY
    is_forced = options.forceReplicas and service == layout.web_service
    return ReplicaPolicy.ALWAYS if is_forced else ReplicaPolicy.IF_CHANGED


def _with_pod_mates(spec: ApplicationSpec, services: Iterable[str]) -> set[str]:
    """Return some services, and those that run in the same workloads."""
    workloads = {each.name: descriptions.workload_of(spec, each) for each in spec.services}
    named = {workloads[name] for name in services if name in workloads}
    return {name for name, workload in workloads.items() if workload in named}
