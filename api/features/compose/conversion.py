"""Convert the services of a Compose project into Kubernetes objects.

A service becomes a Deployment, or a Job if it is meant to finish. The objects use only Kubernetes'
own kinds, so they apply to Kubernetes too.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import json
import re
from collections.abc import Sequence

from holdfast.api.features.compose import (
    containers,
    names,
    networks,
    placement,
    shared_pods,
    support,
    volumes,
)
from holdfast.api.features.compose.context import (
    ComposeConversion,
    ConvertOptions,
    PodDraft,
    Tree,
    compact,
)
from holdfast.api.features.compose.errors import invalid
from holdfast.api.features.compose.loader import ProjectFiles
from holdfast.api.features.compose.projects import ComposeProject
from holdfast.api.features.compose.traefik import ingresses, proxy
from holdfast.api.names import qualified
from holdfast.api.objects import completion, dns_service, rollouts
from holdfast.api.objects.dependencies import DEPENDS_ON

RELOAD_ANNOTATION = "reloader.stakater.com/auto"
"""Rolls a workload when its configuration changes: built into Holdfast, an add-on to Kubernetes."""
KINDS = (
    "NetworkPolicy",
    "PersistentVolumeClaim",
    "Secret",
    "ConfigMap",
    "Service",
    "Job",
    "Deployment",
    "Ingress",
)
"""The kinds of a project's objects, in the order in which they are applied."""
JOB_ATTEMPTS_MAX = 1_000_000
"""The backoff limit that stands for Compose's unlimited restarts."""
_PRIVATE_VARIABLE = re.compile(r"(PASS|SECRET|TOKEN|KEY|_PW)(?!.*_FILE$)", re.IGNORECASE)


def convert(
    project: ComposeProject, selected: Sequence[str], options: ConvertOptions, files: ProjectFiles
) -> ComposeConversion:
    """Convert the selected services. Raises ApiError for what cannot become an object at all."""
    conversion = ComposeConversion(project, options, files)
    selected = conversion.services = proxy.leave_out(
        conversion, shared_pods.complete(project, selected)
    )
    support.report_ignored_keys(conversion, project.subset(selected))
    pods = []
    for name in selected:
        service = project.services[name]
        if "provider" in service:
            raise invalid(f"{project.source}: services.{name}.provider", "it needs Docker's plugin")
        if service.get("use_api_socket"):
            key = f"{project.source}: services.{name}.use_api_socket"
            raise invalid(key, f"Docker's socket {support.DOCKER_SOCKET}")
        _check_guest(project, name, selected)
        replicas = project.replicas(name)
        pod = PodDraft(conversion, name, service, replicas, labels=conversion.labels(name))
        pod.container["name"] = names.object_name(name)
        containers.convert(pod)
        networks.convert(pod)
        volumes.convert(pod)
        placement.tie_to_nodes(pod)
        pods.append(pod)
    for pod in pods:
        if project.pod_of(pod.name) == pod.name:
            sharing = (each for each in pods if project.pod_of(each.name) == pod.name)
            _add_workload(
                pod, [each for each in sharing if each is not pod and each.replicas], selected
            )
    placement.colocate_claims(conversion)
    ingresses.convert(conversion)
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
        spec = tree.get("spec", {}).get("template", {}).get("spec", {})
        if any("restartPolicy" not in item for item in spec.get("initContainers", ())):
            warnings.append(f"{key}.volumes: the image's sh fills them; if it has none, set nocopy")
        variables = [
            entry["name"]
            for item in (*spec.get("initContainers", ()), *spec.get("containers", ()))
            for entry in item.get("env", ())
        ]
        if private := [*filter(_PRIVATE_VARIABLE.search, variables)]:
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
    has_ports = service.keys() & {"ports", "expose"}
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
        "metadata": compact({"labels": pod.labels, "annotations": pod_annotations}),
        "spec": spec | {"containers": main_containers},
    }
    annotations = _annotations(pod, "deploy.labels", deploy.get("labels", {}))
    needed = dict.fromkeys(item for each in members for item in _dependencies(each, selected))
    annotations |= compact({DEPENDS_ON: ", ".join(needed)})
    built_as = ",".join(
        f"{names.label_value(each.name)}={build.built_as}"
        for each in members
        if (build := conversion.options.builds.get(each.name)) and build.built_as
    )
    annotations |= compact({names.BUILT_AS_ANNOTATION: built_as})
    if is_job(conversion.project, pod.name):
        kind, workload_spec = "Job", _job_spec(pod, template)
        annotations[names.DIGEST_ANNOTATION] = names.digest(json.dumps(workload_spec))
    else:
        kind, workload_spec = "Deployment", _deployment_spec(pod, template)
        ports = dict.fromkeys(port for each in members for port in networks.tcp_ports(each.service))
        annotations |= compact({names.PORTS_ANNOTATION: ",".join(ports)})
        for member in members:
            annotations |= _rollback_annotations(member)
        if any(volume.keys() & {"secret", "configMap"} for volume in spec.get("volumes", ())):
            annotations[RELOAD_ANNOTATION] = "true"
    name = names.object_name(pod.name)
    workload = conversion.add(f"services.{pod.name}", kind, name, {"spec": workload_spec}, pod.name)
    workload["metadata"] |= compact({"annotations": annotations})


def _rollback_annotations(pod: PodDraft) -> dict[str, str]:
    """Return what `update_config` asks for. Without it, a failed rollout pauses."""
    settings = pod.service.get("deploy", {}).get("update_config", {})
    action = settings.get("failure_action", "pause")
    if action == "rollback":
        return compact(
            {rollouts.AUTO_ROLLBACK: "true", rollouts.ROLLBACK_WINDOW: settings.get("monitor")}
        )
    if action != "pause":
        pod.warn("deploy.update_config.failure_action", "ignored: only pause and rollback work")
    if "monitor" in settings:
        pod.warn("deploy.update_config.monitor", "ignored: it needs failure_action: rollback")
    return {}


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
    order = pod.service.get("deploy", {}).get("update_config", {}).get("order")
    if order == "start-first" and pod.is_exclusive:
        pod.warn("deploy.update_config.order", "ignored: two pods would share a port or a volume")
    is_recreated = pod.is_exclusive or order == "stop-first"
    return {
        "replicas": pod.replicas,
        "selector": {"matchLabels": pod.conversion.labels(pod.name)},
        "strategy": {"type": "Recreate" if is_recreated else "RollingUpdate"},
        "template": template,
    }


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
