"""Convert the services of a Compose project into Kubernetes objects.

A service becomes a Deployment, a Job if it is meant to finish, or a CronJob if it has a schedule.
The objects use only Kubernetes' own kinds, so they apply to Kubernetes too.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import contextlib
import json
import math
from collections.abc import Sequence

from holdfast.api import times
from holdfast.api.features.compose import (
    containers,
    extension,
    names,
    networks,
    placement,
    serving,
    shared_pods,
    support,
    variables,
    volumes,
)
from holdfast.api.features.compose.context import (
    ComposeConversion,
    ConvertOptions,
    PodDraft,
    Tree,
    compact,
)
from holdfast.api.features.compose.errors import invalid, invalid_keys
from holdfast.api.features.compose.loader import ProjectFiles
from holdfast.api.features.compose.projects import ComposeProject
from holdfast.api.features.compose.traefik import ingresses, proxy
from holdfast.api.features.releases import objects
from holdfast.api.features.releases.records import API_VERSIONS
from holdfast.api.names import qualified
from holdfast.api.objects import completion, configuration, dns_service, rollouts
from holdfast.api.objects.dependencies import DEPENDS_ON

RELOAD_ANNOTATION = "reloader.stakater.com/auto"
"""Rolls a workload when its configuration changes: built into Holdfast, an add-on to Kubernetes."""
KINDS = tuple(API_VERSIONS)
"""The kinds of a project's objects, in the order in which they are applied."""
START_S = 300.0
"""How long a new pod of `deploy` may stay unready, unless the user allows more."""
JOB_ATTEMPTS_MAX = 1_000_000
"""The backoff limit that stands for Compose's unlimited restarts."""


def convert(
    project: ComposeProject, selected: Sequence[str], options: ConvertOptions, files: ProjectFiles
) -> ComposeConversion:
    """Convert the selected services. Raises ApiError for what cannot run safely, or not at all."""
    conversion = ComposeConversion(project, options, files)
    selected = conversion.services = proxy.leave_out(
        conversion, shared_pods.complete(project, selected)
    )
    support.report_ignored_keys(conversion, project.subset(selected))
    support.report_remarks(conversion)
    pods = []
    for name in selected:
        service = project.services[name]
        _check_guest(project, name, selected)
        extension.check(project, name, is_job=is_job(project, name))
        replicas = project.replicas(name)
        pod = PodDraft(conversion, name, service, replicas, labels=conversion.labels(name))
        pod.container["name"] = conversion.name_of(name)
        containers.convert(pod)
        port = serving.take_port(pod)
        if options.site is None:
            networks.convert(pod)
        volumes.convert(pod)
        placement.tie_to_nodes(pod)
        if port is not None:
            serving.convert(pod, port)
        pods.append(pod)
    for pod in pods:
        if project.pod_of(pod.name) == pod.name:
            sharing = (each for each in pods if project.pod_of(each.name) == pod.name)
            _add_workload(
                pod, [each for each in sharing if each is not pod and each.replicas], selected
            )
    placement.colocate_claims(conversion)
    ingresses.convert(conversion)
    if conversion.errors:
        raise invalid_keys(project.source, conversion.errors)
    conversion.objects = dict(
        sorted(conversion.objects.items(), key=lambda item: (KINDS.index(item[0][0]), item[0][1]))
    )
    return conversion


def portability_warnings(conversion: ComposeConversion) -> list[str]:
    """Return what you must know before you store the objects, or apply them to Kubernetes."""
    warnings = placement.portability_warnings(conversion)
    if secrets := [name for kind, name in conversion.objects if kind == "Secret"]:
        warnings.append(
            f"the output contains secrets, which are only encoded: {', '.join(secrets)}"
        )
    for (_, name), tree in conversion.objects.items():
        key = f"services.{tree['metadata']['labels'].get(names.SERVICE_LABEL, name)}"
        if aliases := tree["metadata"].get("annotations", {}).get(dns_service.ALIASES_ANNOTATION):
            warnings.append(f'{key}: only Holdfast resolves {aliases}; on Kubernetes, use "{name}"')
        if names.RELEASE_COMMAND_ANNOTATION in tree["metadata"].get("annotations", {}):
            warnings.append(f"{key}: only `deploy` and `up` run its release command")
        spec = objects.template_of(tree).get("spec", {})
        if any("restartPolicy" not in item for item in spec.get("initContainers", ())):
            warnings.append(f"{key}.volumes: the image's sh fills them; if it has none, set nocopy")
        inline = [
            entry["name"]
            for item in (*spec.get("initContainers", ()), *spec.get("containers", ()))
            for entry in item.get("env", ())
        ]
        if private := [*filter(variables.is_private, inline)]:
            warnings.append(f"{key}.environment: the output contains {', '.join(private)} as text")
    return warnings


def is_job(project: ComposeProject, name: str) -> bool:
    """Return whether a service runs to completion, because it says so or another waits for that."""
    return project.services[name].get("deploy", {}).get("mode") == "replicated-job" or any(
        other.get("depends_on", {}).get(name, {}).get("condition")
        == "service_completed_successfully"
        for other in project.services.values()
    )


def may_complete(service: Tree) -> bool:
    """Return whether a service that is no Job stays stopped once it has exited with 0.

    Without a restart policy, it does unless ports, routes or a health check show it to be a server.
    """
    if condition := _restart_policy(service)[1]:
        return condition in ("no", "on-failure")
    has_ports = service.keys() & {"ports", "expose"} or extension.settings_of(service).hosts
    return not (has_ports or containers.health_command(service) or proxy.labels_of(service))


def _check_guest(project: ComposeProject, name: str, selected: Sequence[str]) -> None:
    """Raise ApiError if a service names another's network, but cannot run in its pod."""
    if (owner := project.pod_of(name)) == name:
        return
    mode = project.services[owner].get("network_mode", "")
    obstacles = {
        f"the gateway replaces {owner}": owner not in selected,
        f"{owner} has no network of its own": mode == "host" or project.pod_of(owner) != owner,
        "neither may run to completion": is_job(project, name) or is_job(project, owner),
        "they must have the same number of replicas": project.replicas(name)
        not in (0, project.replicas(owner)),
        f"only {owner} can publish ports": project.services[name].get("ports"),
    }
    for obstacle in filter(obstacles.get, obstacles):
        key = f"{project.source}: services.{name}.network_mode"
        raise invalid(key, f"it would share a pod with {owner}, but {obstacle}")


def _add_workload(pod: PodDraft, guests: Sequence[PodDraft], selected: Sequence[str]) -> None:
    conversion, deploy = pod.conversion, pod.service.get("deploy", {})
    if deploy.get("mode", "replicated") not in ("replicated", "replicated-job"):
        pod.warn("deploy.mode", "ignored: set deploy.replicas instead")
    members, main_containers = (pod, *guests), shared_pods.merge(pod, guests)
    # Compose containers get no credentials and no variables that describe their neighbors.
    spec = {"automountServiceAccountToken": False, "enableServiceLinks": False, **pod.spec}
    pod_annotations = _annotations(pod, "labels", pod.service.get("labels", {}))
    pod_annotations |= _annotations(pod, "annotations", pod.service.get("annotations", {}))
    pod_annotations |= compact({names.DIGEST_ANNOTATION: "".join(map(_restart_digest, members))})
    template = {
        "metadata": compact(
            {"labels": pod.labels, "annotations": pod_annotations | pod.annotations}
        ),
        "spec": spec | {"containers": main_containers},
    }
    annotations = _annotations(pod, "deploy.labels", deploy.get("labels", {}))
    needed = dict.fromkeys(item for each in members for item in _dependencies(each, selected))
    built_as = ",".join(
        f"{names.label_value(each.name)}={build.built_as}"
        for each in members
        if (build := conversion.options.builds.get(each.name)) and build.built_as
    )
    settings = extension.settings_of(pod.service)
    annotations |= compact(
        {
            DEPENDS_ON: ", ".join(needed),
            names.BUILT_AS_ANNOTATION: built_as,
            names.RELEASE_COMMAND_ANNOTATION: settings.release,
        }
    )
    name = conversion.name_of(pod.name)
    if settings.schedule:
        kind, workload_spec = "CronJob", _cron_job_spec(pod, template)
    elif is_job(conversion.project, pod.name):
        kind, workload_spec = "Job", _job_spec(pod, template)
        secret = conversion.objects.get(("Secret", names.variables_secret(name)))
        inputs = [workload_spec, secret] if secret else workload_spec
        annotations[names.DIGEST_ANNOTATION] = names.digest(json.dumps(inputs))
    else:
        kind, workload_spec = "Deployment", _deployment_spec(pod, template)
        annotations |= _deployment_annotations(members, template)
        if (deadline_s := _seconds(annotations.get(rollouts.PROGRESS_DEADLINE, ""))) > (
            rollouts.DEFAULT_DEADLINE_S
        ):
            workload_spec["progressDeadlineSeconds"] = math.ceil(deadline_s)
    workload = conversion.add(f"services.{pod.name}", kind, name, {"spec": workload_spec}, pod.name)
    workload["metadata"] |= compact({"annotations": annotations})


def _deployment_annotations(members: Sequence[PodDraft], template: Tree) -> dict[str, str]:
    conversion = members[0].conversion
    ports = dict.fromkeys(port for each in members for port in networks.tcp_ports(each.service))
    annotations = compact({names.PORTS_ANNOTATION: ",".join(ports)})
    if conversion.options.rolls_back:
        annotations |= _release_annotations(members)
    for member in members:
        annotations |= _rollback_annotations(member)
    has_files = any(
        volume.keys() & {"secret", "configMap"} for volume in template["spec"].get("volumes", ())
    )
    if conversion.options.site is not None:
        annotations[configuration.ROLL_ON_CHANGE] = "true"
    elif has_files or any("envFrom" in member.container for member in members):
        annotations[RELOAD_ANNOTATION] = "true"
    return annotations


def _release_annotations(members: Sequence[PodDraft]) -> dict[str, str]:
    """Return the automatic rollback of `deploy`. The time for a start never shrinks by itself."""
    conversion, options = members[0].conversion, members[0].conversion.options
    deadline = options.deadlines.get(conversion.name_of(members[0].name), "")
    allowed_s = max(options.start_s, *(containers.start_period_s(each.service) for each in members))
    if allowed_s > _seconds(deadline):
        deadline = rollouts.format_duration(max(allowed_s, 0.0 if deadline else START_S))
    windows = [_update_config(each).get("monitor") for each in conversion.project.services.values()]
    return compact(
        {
            rollouts.AUTO_ROLLBACK: "true",
            rollouts.PROGRESS_DEADLINE: deadline or rollouts.format_duration(START_S),
            rollouts.ROLLBACK_WINDOW: max(filter(None, windows), key=_seconds, default=""),
        }
    )


def _rollback_annotations(pod: PodDraft) -> dict[str, str]:
    """Return what `update_config` asks for. Without it, a failed rollout of `up` pauses."""
    settings, rolls_back = _update_config(pod.service), pod.conversion.options.rolls_back
    action = settings.get("failure_action", "rollback" if rolls_back else "pause")
    if action != "rollback" and rolls_back:
        reason = "ignored: a release that fails is always rolled back"
        pod.warn("deploy.update_config.failure_action", reason)
    if action == "rollback" or rolls_back:
        return compact(
            {rollouts.AUTO_ROLLBACK: "true", rollouts.ROLLBACK_WINDOW: settings.get("monitor")}
        )
    if action != "pause":
        pod.warn("deploy.update_config.failure_action", "ignored: only pause and rollback work")
    if "monitor" in settings:
        pod.warn("deploy.update_config.monitor", "ignored: it needs failure_action: rollback")
    return {}


def _update_config(service: Tree) -> Tree:
    settings: Tree = service.get("deploy", {}).get("update_config", {})
    return settings


def _seconds(duration: str) -> float:
    """Return 0 for a text that is no duration."""
    with contextlib.suppress(ValueError):
        return times.parse_field_duration_s(duration)
    return 0.0


def _annotations(pod: PodDraft, key: str, labels: dict[str, str]) -> dict[str, str]:
    """Return Docker labels as annotations, which unlike Kubernetes' labels can hold any text."""
    for name in labels:
        if qualified(name) and not name.startswith("traefik."):
            pod.warn(key, f'"{name}" is ignored: it is not a valid annotation name')
    return {name: value for name, value in labels.items() if not qualified(name)}


def _restart_policy(service: Tree) -> tuple[str, str, int | None]:
    """Return the key that sets the policy, its condition, and the limit on restarts, if any."""
    policy = service.get("deploy", {}).get("restart_policy")
    if policy is not None:
        condition = policy.get("condition", "any")
        condition = {"none": "no", "any": "always"}.get(condition, condition)
        return "deploy.restart_policy", condition, policy.get("max_attempts")
    condition, _, count = service.get("restart", "").replace("false", "no").partition(":")
    return "restart", condition, int(count) if count else None


def _deployment_spec(pod: PodDraft, template: Tree) -> Tree:
    key, condition, restarts = _restart_policy(pod.service)
    if condition == "no" or restarts:
        hint = "to limit its runs, set deploy.mode: replicated-job"
        pod.warn(key, f"the service is always restarted if it fails; {hint}")
    container = pod.container
    process = [container["image"], *container.get("command", ()), *container.get("args", ())]
    # Annotating a running server would replace its pod, and lose what it keeps outside volumes.
    is_running_server = pod.conversion.options.servers.get(container["name"]) == process
    is_alone = template["spec"]["containers"] == [container]
    if is_alone and may_complete(pod.service) and not is_running_server:
        template["metadata"].setdefault("annotations", {})[completion.MAY_COMPLETE] = "true"
    return {
        "replicas": pod.replicas,
        "selector": {"matchLabels": pod.conversion.labels(pod.name)},
        "strategy": _strategy(pod, template),
        "template": template,
    }


def _strategy(pod: PodDraft, template: Tree) -> Tree:
    """Let a web service's old and new pod share its volumes. Others might be databases."""
    is_web = bool(extension.settings_of(pod.service).hosts)
    order = _update_config(pod.service).get("order", "start-first" if is_web else "")
    if order == "start-first" and pod.holds_host_port:
        if is_web and "order" not in _update_config(pod.service):
            pod.warn("ports", "each release has a gap, because two pods cannot share a host port")
        else:
            pod.warn("deploy.update_config.order", "ignored: two pods would share a port")
    if pod.holds_host_port or order == "stop-first" or (pod.is_exclusive and not order):
        return {"type": "Recreate"}
    site = pod.conversion.options.site
    # That node has the layers of the image, and can mount a volume that only one node may use.
    if site.prefers_previous_node if site and is_web else (order and pod.is_exclusive):
        affinity = template["spec"].setdefault("affinity", {})
        affinity |= placement.beside_previous_release(pod.conversion.labels(pod.name))
    return compact({"type": "RollingUpdate", "rollingUpdate": order and {"maxUnavailable": 0}})


def _cron_job_spec(pod: PodDraft, template: Tree) -> Tree:
    settings = extension.settings_of(pod.service)
    return compact(
        {
            "schedule": settings.schedule,
            "timeZone": settings.time_zone,
            "concurrencyPolicy": "Forbid",
            "suspend": not pod.replicas,
            "jobTemplate": {"spec": _job_spec(pod, template)},
        }
    )


def _job_spec(pod: PodDraft, template: Tree) -> Tree:
    key, condition, restarts = _restart_policy(pod.service)
    if condition in ("always", "unless-stopped"):
        pod.warn(key, "the service runs to completion, so it is restarted only if it fails")
    is_retried = condition not in ("", "no")
    template["spec"]["restartPolicy"] = "OnFailure" if is_retried else "Never"
    return {
        "completions": pod.replicas,
        "parallelism": pod.replicas,
        "backoffLimit": (restarts or JOB_ATTEMPTS_MAX) if is_retried else 0,
        "template": template,
    }


def _dependencies(pod: PodDraft, selected: Sequence[str]) -> list[str]:
    project, references = pod.conversion.project, []
    for name, dependency in sorted(pod.service.get("depends_on", {}).items()):
        if name not in selected or project.pod_of(name) == project.pod_of(pod.name):
            continue
        other, condition = project.services[name], dependency["condition"]
        if not project.replicas(name):
            continue
        if extension.settings_of(other).schedule:
            pod.warn(f"depends_on.{name}", "ignored: that service runs on a schedule")
            continue
        kind = "job" if is_job(project, name) else "deployment"
        is_checked = kind == "deployment" and containers.health_command(other)
        if condition == "service_healthy" and not is_checked:
            reason = "it waits only for the start: that service is a job, or the file gives it no"
            pod.warn(f"depends_on.{name}", f"{reason} healthcheck")
            condition = "service_started"
        if not dependency["required"] and condition != "service_started":
            pod.warn(f"depends_on.{name}.required", "the service waits even if that one fails")
        suffix = ":started" if condition == "service_started" else ""
        references.append(f"{kind}/{names.object_name(project.pod_of(name))}{suffix}")
    return references


def _restart_digest(pod: PodDraft) -> str:
    """Return a digest that changes with each dependency that has `restart: true`, or ""."""
    conversion = pod.conversion
    inputs = [
        (conversion.project.services.get(name), conversion.options.images.get(name))
        for name, dependency in sorted(pod.service.get("depends_on", {}).items())
        if dependency.get("restart")
    ]
    return names.digest(json.dumps(inputs, sort_keys=True)) if inputs else ""
