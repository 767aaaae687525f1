"""Turn a Compose project, or the flags of a site, into the description of an application.

The loader's model ends here. What the cluster cannot honor is reported with its key in the file.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from holdfast.api.applications.v1 import applications_pb2 as api
from holdfast.api.errors import ApiError, Reason
from holdfast.api.messages import copy_of
from holdfast.api.objects.application_labels import SITE_GRACE_S
from holdfast.applications.compose import (
    address_rules,
    binds,
    disclosures,
    extension,
    mounts,
    networking,
    placeholders,
    processes,
    resources,
    stacks,
    support,
    web_port,
)
from holdfast.applications.compose.errors import invalid_keys
from holdfast.applications.compose.loader import ProjectFiles
from holdfast.applications.compose.procfiles import RELEASE, WEB
from holdfast.applications.compose.projects import ComposeProject
from holdfast.applications.compose.reading import BuiltImage as BuiltImage
from holdfast.applications.compose.reading import DescribeOptions as DescribeOptions
from holdfast.applications.compose.reading import (
    ProjectReading,
    ServiceReading,
    Tree,
)
from holdfast.applications.compose.traefik import proxy
from holdfast.applications.model import descriptions, layouts, names, privileges, validation
from holdfast.applications.model.descriptions import DependencyCondition, Description, ServiceMode

JOB_ATTEMPTS_MAX = 1_000_000
"""The number of retries that stands for Compose's unlimited restarts."""
_CONDITIONS = {
    "service_started": DependencyCondition.STARTED,
    "service_healthy": DependencyCondition.HEALTHY,
    "service_completed_successfully": DependencyCondition.COMPLETED,
}


def describe_project(
    project: ComposeProject, files: ProjectFiles, options: DescribeOptions
) -> tuple[Description, list[str]]:
    """Return the description and the warnings. Raises one ApiError with all refused keys.

    It has the selected services and those that share their pods, but no Traefik that the gateway
    replaces.
    """
    reading, values = ProjectReading(project, files, options), api.ApplicationValues()
    selected = project.select() if options.services is None else options.services
    reading.services = sorted(proxy.leave_out(reading, with_pod_mates(project, selected)))
    support.report_ignored_keys(reading, project.subset(reading.services))
    support.report_remarks(reading)
    extension.check_top_level(reading)
    web_port.add_hosts(reading)
    project = reading.project
    services, bind_mounts = [], binds.BindMounts(reading)
    first_namers = extension.first_namers(project)
    for name in reading.services:
        spec, own = reading.spec.services.add(name=name), values.services.add(name=name)
        services.append(ServiceReading(reading, name, project.services[name], spec, own))
        _describe_service(services[-1], bind_mounts, first_namers)
    if any(map(proxy.labels_of, project.services.values())):
        from holdfast.applications.compose.traefik import labels

        labels.describe(reading, services)
    project.remarks.values.describe(values)
    for service in services:
        disclosures.describe_labels(service, values.stored)
    disclosures.refuse_secrets(reading, values)
    web_port.mark_hosts(reading)
    if reading.errors:
        forbidden = privileges.foreseen(
            reading.spec, options.namespace, options.policy, has_hosts=options.host_flags.is_given
        )
        raise invalid_keys(project.source, [*reading.errors, *forbidden])
    validation.default_spec(reading.spec, project.name)
    return Description(reading.spec, values, api.ApplicationOverrides()), reading.warnings


def with_pod_mates(project: ComposeProject, selected: Sequence[str]) -> list[str]:
    """Return the selected services, and the active ones that share a pod with them."""
    owners = set(map(project.pod_of, selected))
    guests = {name for name in project.services if name != project.pod_of(name) in owners}
    active = guests.intersection(project.select(with_dependencies=False))
    return [*selected, *sorted((owners | active).difference(selected))]


def is_job(project: ComposeProject, name: str) -> bool:
    """Return whether a service runs to completion, because it says so or another waits for that."""
    mode = project.services[name].get("deploy", {}).get("mode")
    return mode == "replicated-job" or name in project.awaited_to_complete


def _describe_service(
    service: ServiceReading, bind_mounts: binds.BindMounts, first_namers: Mapping[str, str]
) -> None:
    reading, name, spec = service.reading, service.name, service.spec
    reading.take_name(f"services.{name}", ("Service", names.object_name(name)))
    _check_guest(service)
    extension.check(reading.project, name, first_namers, is_job=is_job(reading.project, name))
    service = placeholders.describe(stacks.prepare(service))
    processes.describe(service)
    resources.describe(service)
    networking.describe(service)
    mounts.describe(service, bind_mounts)
    address_rules.check(service)
    _describe_lifetime(service)
    stacks.describe_update(service)
    _describe_dependencies(service)
    for node in reading.options.nodes.get(name, ()):
        spec.pod.nodes.append(node)


def _check_guest(service: ServiceReading) -> None:
    """Refuse a service that names another's network, but cannot run in its pod."""
    project, name, selected = service.reading.project, service.name, service.reading.services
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
    if obstacle := next(filter(obstacles.get, obstacles), None):
        service.refuse("network_mode", f"it would share a pod with {owner}, but {obstacle}")


def _may_complete(service: Tree, condition: str) -> bool:
    """Return whether a service that is no Job stays stopped once it has exited with 0.

    Without a restart policy, it does unless ports, routes or a health check show it to be a server.
    """
    if condition:
        return condition in ("no", "on-failure")
    has_ports = service.keys() & {"ports", "expose"} or extension.settings_of(service).hosts
    return not (has_ports or processes.health_command(service) or proxy.labels_of(service))


def _describe_lifetime(service: ServiceReading) -> None:
    model, spec, project = service.model, service.spec, service.reading.project
    deploy, settings = model.get("deploy", {}), extension.settings_of(model)
    if "scale" in model or "replicas" in deploy:
        spec.replicas = project.replicas(service.name)
    spec.MergeFrom(
        api.ApplicationService(
            schedule=settings.schedule or None,
            timeZone=settings.time_zone or None,
            backup=settings.backup or None,
            role=settings.role.capitalize() or None,
            mode=ServiceMode.JOB if is_job(project, service.name) else None,
        )
    )
    key, condition, restarts = policy = stacks.restart_policy(service)
    stacks.describe_restarts(service, policy)
    if descriptions.is_lasting(spec):
        guests = project.guests.get(service.name, ())
        members = sum(name in service.reading.services for name in guests)
        is_alone = members + (project.pod_of(service.name) == service.name) == 1
        is_left = not condition and service.reading.options.leaves_stopped and is_alone
        if condition == "no" or restarts or is_left:
            spec.maxRestarts = restarts or 0
        spec.mode = ServiceMode.FINITE if _may_complete(model, condition) else ServiceMode.SERVER
        return
    if spec.placement.everyNode:
        service.refuse("deploy.mode", "a job or a scheduled task cannot run on every node")
    if condition in ("always", "unless-stopped"):
        service.warn(key, "the service runs to completion, so it is restarted only if it fails")
    if condition not in ("", "no"):
        spec.retries = restarts or JOB_ATTEMPTS_MAX


def _describe_dependencies(service: ServiceReading) -> None:
    project, sources = service.reading.project, {each.name for each in service.spec.volumesFrom}
    for name, dependency in sorted(service.model.get("depends_on", {}).items()):
        if name not in service.reading.services and name not in sources:
            continue
        other, condition = project.services[name], _CONDITIONS[dependency["condition"]]
        is_awaited = project.pod_of(name) != project.pod_of(service.name) and project.replicas(name)
        if is_awaited and not extension.settings_of(other).schedule:
            # The compiler knows whether its image has a check, and refuses the wait otherwise.
            is_doubtful = not (dependency["required"] or processes.health_command(other))
            if condition is DependencyCondition.HEALTHY and is_job(project, name):
                reason = "a job is never healthy; write service_completed_successfully"
                service.refuse(f"depends_on.{name}", f"{reason} or service_started")
            elif condition is DependencyCondition.HEALTHY and is_doubtful:
                reason = "it waits only for the start, because the file gives that no healthcheck"
                service.warn(f"depends_on.{name}", reason)
                condition = DependencyCondition.STARTED
            if not dependency["required"] and condition is not DependencyCondition.STARTED:
                reason = "the service waits even if that one fails"
                service.warn(f"depends_on.{name}.required", reason)
        restarts = dependency.get("restart")
        service.spec.dependsOn.add(name=name, condition=condition, restart=restarts)


class SiteFlags(NamedTuple):
    """What `deploy` was told about a site. None stands for a flag that was not given."""

    name: str
    image: str
    host: str | None = None
    more_hosts: Sequence[str] = ()
    redirects: Sequence[str] = ()
    """Hosts that redirect to the site, in addition to those that already do."""
    edited_hosts: Sequence[str] = ()
    """Hosts that only an edit of the site's Ingress serves."""
    issuer: str | None = None
    port: int | None = None
    health_path: str | None = None
    replicas: int | None = None
    update_order: str | None = None
    variables: Mapping[str, bytes] | None = None
    volumes: Sequence[str] = ()
    """Paths that get a volume, in addition to those that already have one."""
    shared_volumes: Sequence[str] = ()
    """Those of `volumes` that several nodes may use at once, if they are new."""
    processes: Mapping[str, Sequence[str]] | None = None
    """The command of each process type in the Procfile, if a folder is deployed."""
    is_built: bool = False
    """Whether the image has just been built from a folder."""
    architecture: str = ""
    """The only one for which the image was built, if that is known."""
    backup: bool | None = None
    """Whether the namespace is backed up before each release command."""
    namespace: str = ""
    """For the commands that warnings suggest."""

    @property
    def omitted(self) -> list[str]:
        """The value of `ReleaseOptions.keptSettings`."""
        given = {
            "variables": self.variables,
            "hosts": self.host or self.more_hosts or self.redirects or None,
            "issuer": self.issuer,
            "port": self.port,
            "healthPath": self.health_path,
            "replicas": self.replicas,
            "order": self.update_order,
        }
        return [name for name, value in given.items() if value is None]


def describe_site(flags: SiteFlags, previous: Description | None) -> tuple[Description, list[str]]:
    """Return a site's description and the warnings. Raises ApiError. A new site needs a host.

    A site has no file: its description is the previous one, with the flags on top.
    """
    description = Description(
        api.ApplicationSpec(name=flags.name, layout=layouts.SITE),
        api.ApplicationValues(),
        api.ApplicationOverrides(),
    )
    if previous is not None:
        description = Description(
            copy_of(previous.spec), copy_of(previous.values), previous.overrides
        )
        description.spec.ClearField("valuesFrom")
    spec, warnings = description.spec, []
    if previous is None:
        spec.services.add(
            name=flags.name, process=WEB
        ).pod.terminationGracePeriodSeconds = SITE_GRACE_S
    if flags.processes is not None:
        warnings += _set_processes(description, flags, flags.processes)
    web = descriptions.service_of(spec, flags.name)
    if flags.backup and not web.releaseCommand:
        raise ApiError(Reason.BAD_REQUEST, "--backup needs a line release in the Procfile")
    if flags.backup:
        web.backup = True
    elif flags.backup is not None or not web.releaseCommand:
        web.ClearField("backup")
    if flags.replicas is not None:
        web.replicas = flags.replicas
    if flags.update_order is not None:
        web.update.order = flags.update_order
    if flags.variables is not None:
        _set_variables(description, flags.variables)
    served = descriptions.hosts_of(previous, flags.name).hosts if previous else ()
    warnings += _set_hosts(web.http, flags, [*dict.fromkeys((*served, *flags.edited_hosts))])
    for service in spec.services:
        _set_image(service, flags)
    _add_volumes(spec, flags)
    validation.default_spec(spec)
    return description, warnings


def _own_values(description: Description, service: str) -> api.ServiceValues:
    """Return the values of a service, for a change in place."""
    found = [each for each in description.values.services if each.name == service]
    return found[0] if found else description.values.services.add(name=service)


def _set_processes(
    description: Description, flags: SiteFlags, commands: Mapping[str, Sequence[str]]
) -> list[str]:
    """Give a site a service for each process type. A new one has no pods, as on Heroku."""
    spec, warnings = description.spec, []
    web = copy_of(descriptions.service_of(spec, flags.name))
    existing = {service.name: copy_of(service) for service in spec.services}
    del spec.services[:]
    for process in sorted({WEB, *commands} - {RELEASE}, key=lambda each: (each != WEB, each)):
        name = flags.name if process == WEB else names.object_name(flags.name, process)
        if name not in existing:
            existing[name] = api.ApplicationService(
                name=name, process=process, replicas=0, mounts=web.mounts, update=web.update
            )
            existing[name].pod.terminationGracePeriodSeconds = SITE_GRACE_S
            warnings.append(
                f"the new process type {process} has no pods. If it is to run all the time:"
                f" holdfast app scale {process}=1 -a {flags.name} -n {flags.namespace}"
            )
        writer = processes.TemplateWriter(_own_values(description, name))
        existing[name].command[:] = writer.words(commands.get(process, ()))
        if process == WEB:
            existing[name].releaseCommand[:] = writer.words(commands.get(RELEASE, ()))
        spec.services.append(existing[name])
    return warnings


def _set_variables(description: Description, variables: Mapping[str, bytes]) -> None:
    web = descriptions.service_of(description.spec, description.spec.name)
    hidden = _own_values(description, web.name).variables
    del web.variables[:]
    hidden.clear()
    for name, value in sorted(variables.items()):
        web.variables.add(name=name)
        hidden[name] = value.replace(b"$", b"$$")


def _set_hosts(http: api.ServiceHttp, flags: SiteFlags, served: Sequence[str]) -> list[str]:
    """Add the requested hosts. A new one replaces a single host, but joins several."""
    given, warnings = [*dict.fromkeys(filter(None, (flags.host, *flags.more_hosts)))], []
    missing = [host for host in given if host not in served]
    if missing and len(served) == 1 and served[0] not in given:
        del http.hosts[:]
    elif missing and {*served} - {*given}:
        command = f"holdfast app host remove HOST -a {flags.name} -n {flags.namespace}"
        warnings.append(f"the site keeps its other hosts. To remove one: {command}")
    redirects = dict.fromkeys((*http.redirects, *flags.redirects))
    http.hosts[:] = dict.fromkeys((*http.hosts, *missing))
    http.redirects[:] = [host for host in redirects if host not in given or host in flags.redirects]
    if not http.hosts:
        raise ApiError(Reason.BAD_REQUEST, "the first deploy needs --host")
    if flags.issuer is not None:
        http.issuer = flags.issuer or descriptions.ISSUER
    if flags.port:
        http.port = flags.port
    if flags.health_path:
        http.healthPath = flags.health_path
    elif flags.health_path is not None:
        http.ClearField("healthPath")
    return warnings


def _set_image(service: api.ApplicationService, flags: SiteFlags) -> None:
    service.ClearField("resolvedImage")
    if service.image != flags.image:
        service.ClearField("build")
    if flags.is_built or flags.architecture:
        service.build.code = "."
    if flags.architecture:
        service.build.architecture = flags.architecture
    has_fixed_tag = re.search(r":(?!latest$)[^:/]+$", flags.image)
    service.image = flags.image
    service.imagePullPolicy = "IfNotPresent" if has_fixed_tag else "Always"


def _add_volumes(spec: api.ApplicationSpec, flags: SiteFlags) -> None:
    for path in flags.volumes:
        name = names.shared_volume(flags.name, path)
        known = [volume for volume in spec.volumes if volume.name == name]
        volume = known[0] if known else spec.volumes.add(name=name)
        volume.origin = descriptions.VolumeOrigin.NAMED
        volume.ClearField("owner")
        if path in flags.shared_volumes:
            volume.shared = True
        for service in spec.services:
            if all(mount.path != path for mount in service.mounts):
                service.mounts.add(path=path, volume=name)
