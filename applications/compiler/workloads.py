"""Put the pod of a service into a Deployment, a Job or a CronJob, with its guests.

A guest is a service that uses the network of another, the owner. The owner becomes a sidecar, so
none of its guests runs before it has started. Otherwise a guest's traffic could leave the node
outside the owner's VPN. The workload has the owner's name and label.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import contextlib
import hashlib
import math
import shlex
from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING

from holdfast.api.apps.v1.apps_pb2 import Deployment, DeploymentStrategy
from holdfast.api.batch.v1.batch_pb2 import CronJob, Job, JobSpec
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects import (
    config_hashes,
    configuration,
    first_request,
    listening_ports,
    reloader,
    rollouts,
    run_states,
    surge,
    templates,
)
from holdfast.api.objects.dependencies import DEPENDS_ON
from holdfast.api.objects.replica_settings import STABLE_HOSTNAMES
from holdfast.api.objects.storage import replicated
from holdfast.api.values import times
from holdfast.applications.compiler import options, paces, tasks
from holdfast.applications.compiler.context import Compilation, PodDraft, selecting
from holdfast.applications.model import (
    descriptions,
    health_checks,
    names,
    placement,
    published_ports,
    roles,
)
from holdfast.applications.model.descriptions import (
    START_FIRST,
    STOP_FIRST,
    DependencyCondition,
    ReleaseTask,
    ServiceMode,
)

if TYPE_CHECKING:
    from google.protobuf.message import Message

    from holdfast.api.applications.v1.applications_pb2 import ApplicationService
    from holdfast.applications.model.service_workloads import ServiceWorkload

HEALTHY_WITHIN_S = 600
"""How long guests wait for their owner to become healthy."""


def compile_workload(pod: PodDraft, guests: Sequence[PodDraft]) -> None:
    """Add the workload of a service whose pod is complete, but for its guests."""
    compilation, service, members = pod.compilation, pod.service, (pod, *guests)
    template = _template(pod, guests)
    workload: ServiceWorkload
    if service.schedule:
        workload = _cron_job(pod, template)
    elif service.mode == ServiceMode.JOB:
        workload = _job(pod, template)
    else:
        workload = _deployment(members, template)
    annotations = workload.metadata.annotations
    annotations.update({k: v for k, v in service.annotations.items() if k not in annotations})
    if needed := dict.fromkeys(item for each in members for item in _dependencies(each)):
        annotations[DEPENDS_ON] = ", ".join(needed)
    if service.releaseCommand and compilation.facts.is_portable and not compilation.errors:
        words = descriptions.commands_of(compilation.description, pod.name)[
            ReleaseTask.COMMAND.position
        ]
        annotations[names.RELEASE_COMMAND_ANNOTATION] = shlex.join(words)
    if service.checkCommand and compilation.facts.is_portable:
        pod.warn("x-holdfast.check", "ignored: only a release runs it")
    deadline_s = _seconds(annotations.get(rollouts.PROGRESS_DEADLINE, ""))
    if isinstance(workload, Deployment) and deadline_s > rollouts.DEFAULT_DEADLINE_S:
        workload.spec.progressDeadlineSeconds = min(math.ceil(deadline_s), 2**31 - 1)
    compilation.add(pod.key, pod.container.name, workload, pod.name)


def _template(pod: PodDraft, guests: Sequence[PodDraft]) -> core.PodTemplateSpec:
    compilation, members = pod.compilation, (pod, *guests)
    for member in members:
        _tie_to_nodes(member)
    if guests:
        _admit_guests(pod, guests)
    template = core.PodTemplateSpec(spec=pod.spec)
    template.spec.containers.extend(each.container for each in guests or [pod])
    # Compose containers get no credentials and no variables that describe their neighbors.
    template.spec.automountServiceAccountToken = template.spec.enableServiceLinks = False
    labels, annotations = template.metadata.labels, template.metadata.annotations
    labels.update(pod.labels | pod.selector)
    annotations.update(dict(pod.service.pod.annotations) | pod.annotations)
    annotations.update(options.annotations_of(members))
    images = [each.annotations.get(names.IMAGE_DIGEST_ANNOTATION, "") for each in members]
    if any(images):
        annotations[names.IMAGE_DIGEST_ANNOTATION] = ",".join(images)
    if restarts := "".join(map(_restart_digest, members)):
        annotations[names.DIGEST_ANNOTATION] = restarts
    if pod.layout.has_processes:
        annotations[names.PROCESS_ANNOTATION] = pod.service.process
    if compilation.facts.copied_from:
        labels.update(pod.layout.copy_labels)
    return template


def _tie_to_nodes(pod: PodDraft) -> None:
    required = pod.spec.affinity.nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution
    for node in pod.service.pod.nodes:
        term = required.nodeSelectorTerms.add()
        term.matchFields.add(key="metadata.name", operator="In", values=[node])


def _admit_guests(owner: PodDraft, guests: Sequence[PodDraft]) -> None:
    owner.spec.initContainers.append(owner.container)
    sidecar = owner.spec.initContainers[-1]
    sidecar.restartPolicy = "Always"
    awaited = {(each.name, each.condition) for guest in guests for each in guest.service.dependsOn}
    if (owner.name, DependencyCondition.HEALTHY) in awaited and sidecar.HasField("readinessProbe"):
        probe = sidecar.startupProbe
        probe.CopyFrom(sidecar.readinessProbe)
        probe.periodSeconds, probe.failureThreshold = 2, HEALTHY_WITHIN_S // 2
    # A sidecar has no first request, but a guest shares its port, and keeps the pod unready too.
    if request := owner.annotations.get(first_request.FIRST_REQUEST):
        url = request.partition("=")[2]
        owner.annotations[first_request.FIRST_REQUEST] = f"{guests[0].container.name}={url}"
    for guest in guests:
        _rename_own_parts(guest)
        _merge_fields(owner.spec, guest.spec, guest)
        owner.labels = guest.labels | owner.labels
        label = names.GUEST_LABEL_PREFIX + guest.container.name
        owner.labels[label] = names.label_value(guest.name)
        owner.is_exclusive |= guest.is_exclusive
        for other in sorted(
            {each.name for each in guest.service.dependsOn} & {g.name for g in guests}
        ):
            guest.warn(f"depends_on.{other}", "ignored: they share a pod, and start together")


def _rename_own_parts(guest: PodDraft) -> None:
    suffix, helpers = f"-{names.digest(guest.name)}", guest.spec.initContainers
    volumes = [volume for volume in guest.spec.volumes if volume.volumeSource.HasField("emptyDir")]
    private = {volume.name for volume in volumes}
    for container in (guest.container, *helpers):
        for mount in container.volumeMounts:
            mount.name += suffix if mount.name in private else ""
    for volume in volumes:
        volume.name += suffix
    for helper in helpers:
        helper.name += suffix


def _merge_fields(ours: Message, theirs: Message, guest: PodDraft) -> None:
    for field, value in theirs.ListFields():
        own = getattr(ours, field.name)
        if field.name == "terminationGracePeriodSeconds":
            setattr(ours, field.name, min(own + value, 2**31))  # They stop one after the other.
        elif field.name == "securityContext":
            _merge_fields(own, value, guest)
        elif isinstance(value, Sequence) and not isinstance(value, str):
            own.extend([item for item in value if item not in own])
        elif field not in dict(ours.ListFields()):
            ours.MergeFrom(type(ours)(**{field.name: value}))
        elif own != value:
            reason = f"the services share a pod, but need different values of its {field.name}"
            guest.refuse("network_mode", reason)


def _deployment(members: Sequence[PodDraft], template: core.PodTemplateSpec) -> Deployment:
    pod, deployment = members[0], Deployment()
    if pod.service.mode == ServiceMode.FINITE and len(members) == 1:
        template.metadata.annotations[run_states.MAY_COMPLETE] = "true"
    spec, annotations = deployment.spec, deployment.metadata.annotations
    spec.replicas = descriptions.replicas_of(pod.service)
    spec.selector.matchLabels.update(pod.selector)
    spec.template.CopyFrom(template)
    _set_strategy(pod, spec.strategy, spec.template)
    paces.set_pace(pod, deployment)
    tasks.place(pod, spec.template.spec, may_overlap=surge.may_surge(deployment))
    for member in members:
        annotations.update(paces.restart_annotations(member))
    if ports := dict.fromkeys(
        port for m in members for port in published_ports.tcp_ports(m.service)
    ):
        annotations[names.PORTS_ANNOTATION] = ",".join(map(str, ports))
    annotations.update(_rollback_annotations(members))
    for member in (each for each in members if each.service.HasField("maxRestarts")):
        annotations[run_states.MAX_RESTARTS] = str(member.service.maxRestarts)
        if len(members) > 1:
            reason = "services that share a network are always restarted; write unless-stopped"
            member.refuse("restart", reason)
    if descriptions.has_names(pod.service) and not pod.compilation.facts.is_portable:
        annotations[STABLE_HOSTNAMES] = "true"
        if listening_ports.is_observed(template) and (declared := _declared_ports(members)):
            annotations[listening_ports.DECLARED] = declared
            if pod.compilation.facts.rolls_back and roles.is_data_server(pod.service):
                annotations[listening_ports.EXPECTED] = "true"
    sources = [volume.volumeSource for volume in template.spec.volumes]
    has_files = any(each.HasField("secret") or each.HasField("configMap") for each in sources)
    if pod.layout.variables_holder:
        annotations[configuration.ROLL_ON_CHANGE] = "true"
    elif has_files or any(member.secrets for member in members):
        annotations[reloader.AUTO] = "true"  # It is built in, and an add-on to Kubernetes.
    return deployment


def _declared_ports(members: Sequence[PodDraft]) -> str:
    """Return the value of `listening_ports.DECLARED`. A disabled health check disables that too."""
    services = [member.service for member in members]
    if any(each.healthSettings.disabled for each in services):
        return listening_ports.NO_WAIT
    declared = (published_ports.tcp_ports(each) or each.resolvedImage.ports for each in services)
    return listening_ports.format_ports(port for ports in declared for port in ports)


def _rollback_annotations(members: Sequence[PodDraft]) -> dict[str, str]:
    """Return what rolls a failed edit back. Without them, the rollout pauses."""
    compilation, layout, annotations = members[0].compilation, members[0].layout, {}
    updates = [member.service.update for member in members]
    if compilation.facts.rolls_back:
        checked = (each.service for each in members if each.container.HasField("readinessProbe"))
        timings = map(health_checks.settings_of, checked) if layout.has_docker_health else ()
        stated_s = (update.startSeconds for update in updates)
        start_s = max(descriptions.START_S, *stated_s, *map(health_checks.start_s, timings))
        annotations[rollouts.PROGRESS_DEADLINE] = rollouts.format_duration(start_s)
    elif not (updates := [update for update in updates if update.rollback]):
        return {}
    annotations[rollouts.AUTO_ROLLBACK] = "true"
    windows = (each.monitorSeconds for each in updates if each.HasField("monitorSeconds"))
    window_s = max(windows, default=compilation.window_s if compilation.facts.rolls_back else None)
    if window_s is not None:
        annotations[rollouts.ROLLBACK_WINDOW] = rollouts.format_duration(window_s)
    return annotations


def _set_strategy(
    pod: PodDraft, strategy: DeploymentStrategy, template: core.PodTemplateSpec
) -> None:
    """Decide whether an old and a new pod run together.

    They share a volume only if the description says so, or if `overlaps` allows it. In `compose up`
    a service without hosts never does, as in Docker. The Deployment controller also stops a pod
    first that listens on no port, unless `maxUnavailable` is 0.
    """
    compilation, stated, is_web = (
        pod.compilation,
        pod.service.update.order,
        pod.service.HasField("http"),
    )
    order = stated or (START_FIRST if is_web else "")
    if order == START_FIRST and pod.holds_host_port:
        if stated:
            pod.warn("deploy.update_config.order", "ignored: two pods would share a port")
        else:
            pod.warn("ports", "each release has a gap, because two pods cannot share a host port")
    strategy.type = "Recreate"
    if pod.holds_host_port or order == STOP_FIRST:
        return
    may_overlap = bool(stated) or pod.name not in compilation.exclusive_volumes
    if pod.is_exclusive and not order and not (may_overlap and compilation.facts.rolls_back):
        return
    # That node has the layers of the image, and can mount a volume that only one node may use.
    if is_web and pod.layout.keeps_node:
        scaled = compilation.facts.replicas.get(pod.name, 0)
        prefers_node = descriptions.replicas_of(pod.service) == 1 and scaled <= 1
    else:  # A site's further processes follow the volume that they share with its web pods.
        prefers_node = pod.is_exclusive and bool(order or not pod.layout.volume_owner)
        prefers_node &= not _mounts_only_shared(pod)
    if prefers_node:
        _prefer_previous_node(pod, template.spec.affinity.podAffinity)
    if may_overlap:
        strategy.type = "RollingUpdate"
        if order:
            unavailable = strategy.rollingUpdate.maxUnavailable
            unavailable.type = unavailable.intVal = 0


def _mounts_only_shared(pod: PodDraft) -> bool:
    """Such pods must stay spread, so they do not follow their predecessors."""
    compilation = pod.compilation
    volumes = [compilation.volumes[each.volume] for each in pod.service.mounts if each.volume]
    classes = {placement.shared_class(volume, compilation.facts) for volume in volumes}
    return classes == {replicated.CLASS}


def _prefer_previous_node(pod: PodDraft, affinity: core.PodAffinity) -> None:
    """Prefer the nodes of the earlier revision. New pods still spread."""
    term = core.PodAffinityTerm(
        labelSelector=selecting(pod.selector),
        mismatchLabelKeys=[templates.HASH_LABEL],
        topologyKey="kubernetes.io/hostname",
    )
    affinity.preferredDuringSchedulingIgnoredDuringExecution.add(weight=100, podAffinityTerm=term)


def _cron_job(pod: PodDraft, template: core.PodTemplateSpec) -> CronJob:
    service, cron_job = pod.service, CronJob()
    spec = cron_job.spec
    spec.schedule, spec.concurrencyPolicy = service.schedule, "Forbid"
    if service.timeZone:
        spec.timeZone = service.timeZone
    # The tasks of a copy would act on the original's behalf (I14), until someone resumes them.
    if pod.compilation.facts.copied_from or not descriptions.replicas_of(service):
        spec.suspend = True
    spec.jobTemplate.spec.CopyFrom(_job_spec(pod, template))
    return cron_job


def _job(pod: PodDraft, template: core.PodTemplateSpec) -> Job:
    compilation, job = pod.compilation, Job(spec=_job_spec(pod, template))
    parts: list[Message] = [job.spec, *(core.Secret(data=each.data) for each in pod.secrets)]
    spec, *variables = (part.SerializeToString(deterministic=True) for part in parts)
    job.metadata.annotations[names.DIGEST_ANNOTATION] = _digest(compilation, [spec, *variables])
    if not compilation.facts.is_portable:
        digest = _digest(compilation, [*config_hashes.by_container(template).values(), *variables])
        job.spec.template.metadata.annotations[run_states.CONFIG_HASH] = digest
    return job


def _job_spec(pod: PodDraft, template: core.PodTemplateSpec) -> JobSpec:
    retries, replicas = pod.service.retries, descriptions.replicas_of(pod.service)
    template.spec.restartPolicy = "OnFailure" if retries else "Never"
    template.metadata.annotations.update(paces.restart_annotations(pod))
    tasks.place(pod, template.spec, may_overlap=False)
    return JobSpec(
        completions=replicas, parallelism=replicas, backoffLimit=retries, template=template
    )


def _dependencies(pod: PodDraft) -> Iterator[str]:
    """Yield the references to the workloads that a service waits for."""
    compilation = pod.compilation
    for dependency in sorted(pod.service.dependsOn, key=lambda each: each.name):
        if (other := compilation.services.get(dependency.name)) is None:
            pod.warn(f"depends_on.{dependency.name}", "ignored: there is no such service")
            continue
        is_same_pod = descriptions.pod_of(other) == descriptions.pod_of(pod.service)
        if is_same_pod or not descriptions.replicas_of(other):
            continue
        if other.schedule:
            pod.warn(f"depends_on.{other.name}", "ignored: that service runs on a schedule")
            continue
        kind, name = descriptions.workload_of(compilation.spec, other)
        if dependency.condition == DependencyCondition.COMPLETED and kind != "Job":
            pod.refuse(f"depends_on.{other.name}", "only a service of the mode Job completes")
        is_start = dependency.condition == DependencyCondition.STARTED
        if dependency.condition == DependencyCondition.HEALTHY and kind == "Deployment":
            is_start = _lacks_check(pod, other)
        yield f"{kind.lower()}/{name}{':started' if is_start else ''}"


def _lacks_check(pod: PodDraft, other: ApplicationService) -> bool:
    """Report a service whose health is awaited, if nothing checks it or its image is unknown."""
    key = f"depends_on.{other.name}"
    if health_checks.is_checked(other) or not pod.layout.has_docker_health:
        return False
    if other.HasField("resolvedImage") or other.healthSettings.disabled:
        advice = "give it one, or use the condition service_started"
        pod.refuse(key, f"{other.name} has no healthcheck configured; {advice}")
    elif pod.compilation.facts.is_portable:
        pod.warn(key, "it waits only for the start, because the file gives that no healthcheck")
    return pod.compilation.facts.is_portable


def _restart_digest(pod: PodDraft) -> str:
    """Return a digest that changes with each dependency that has `restart: true`, or ""."""
    compilation, digests = pod.compilation, pod.compilation.process_digests
    restarting = {each.name for each in pod.service.dependsOn if each.restart}
    if not (others := sorted(restarting & compilation.services.keys())) or compilation.errors:
        return ""
    for name in {*others} - digests.keys():
        process = descriptions.process_of(compilation.description, name)
        digests[name] = hashlib.sha256(process).digest()
    return _digest(compilation, [digests[name] for name in others])


def _digest(compilation: Compilation, parts: Sequence[bytes]) -> str:
    """Return a short, salted digest of some parts.

    The role `view` reads the result, and knows all that goes into it but the secrets.
    """
    return hashlib.sha256(b"".join((compilation.description.values.salt, *parts))).hexdigest()[:10]


def _seconds(duration: str) -> float:
    """Return 0 for a text that is no duration."""
    with contextlib.suppress(ValueError):
        return times.parse_field_duration_s(duration)
    return 0.0
