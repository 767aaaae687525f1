"""The description of an application, and what follows from it alone.

A service is named by its `name` in the spec. No function modifies a description.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import stat
from bisect import bisect_left
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from enum import StrEnum
from operator import attrgetter
from typing import NamedTuple, TypeVar

from holdfast.api.applications.v1.applications_pb2 import (
    ApplicationOverrides,
    ApplicationService,
    ApplicationSpec,
    ApplicationValues,
    ApplicationVolume,
    ResolvedImage,
    ServiceHttp,
    ServiceMount,
    ServiceValues,
)
from holdfast.api.errors import ApiError, Reason
from holdfast.api.messages import copy_of
from holdfast.api.objects import application_labels
from holdfast.api.values.names import label
from holdfast.applications.model import layouts, names, templates
from holdfast.applications.model.templates import to_text

ISSUER, NO_ISSUER = "letsencrypt", "none"
START_FIRST, STOP_FIRST = "start-first", "stop-first"
START_S = 300
"""The least time that a release gives a new pod to become ready."""
WEB = application_labels.WEB_PROCESS
DEFAULT_NETWORK = "default"
GUEST_MODE = "service:"
"""The start of the `networkMode` of a guest, which runs in the pod of the service that it names."""
CLAIM_SIZE = "1Gi"
"""What a new volume requests if it names no size. A built-in one may hold more."""
POOLED_SIZE = "10Gi"
"""That of a replicated one. It is enforced, but takes no space until it is written."""
_Named = TypeVar("_Named", ApplicationService, ServiceValues)


class Description(NamedTuple):
    """Everything that decides what an application's objects are."""

    spec: ApplicationSpec
    values: ApplicationValues
    """The secret part. Never put it where the role `view` can read it."""
    overrides: ApplicationOverrides


class ServiceMode(StrEnum):
    """When a service is restarted."""

    SERVER = "Server"
    FINITE = "Finite"
    JOB = "Job"


class DependencyCondition(StrEnum):
    """What a service waits for in another."""

    STARTED = "Started"
    HEALTHY = "Healthy"
    COMPLETED = "Completed"


class VolumeOrigin(StrEnum):
    """What a volume stands for."""

    NAMED = "Named"
    ANONYMOUS = "Anonymous"
    IMAGE = "Image"
    FOLDER = "Folder"


class ReleaseTask(StrEnum):
    """A command that a release runs in a Job. The value is a part of that Job's name."""

    CHECK = "check"
    COMMAND = "release"

    @property
    def noun(self) -> str:
        """Its name in a sentence."""
        return "check" if self is ReleaseTask.CHECK else "release command"

    @property
    def position(self) -> int:
        """Its index in the results of `command_templates` and `commands_of`."""
        return -2 if self is ReleaseTask.CHECK else -1


class VolumeWriter(NamedTuple):
    """A service that mounts a volume for writing."""

    service: str
    pods: int
    """How many of its pods run all the time. It is 0 for a Job and a scheduled task."""


class UnsetReference(NamedTuple):
    """A place in a service whose text lacks something that was not there when it was described."""

    key: str
    """One of "environment.NAME", "command" and "env_file". Hooks and checks count as commands."""
    missing: str
    """The name of the value that is not set, or the path of the optional env file."""

    @property
    def variable(self) -> str:
        """The name of the variable whose value is incomplete, or ""."""
        return self.key.partition(".")[2]


def service_of(spec: ApplicationSpec, service: str) -> ApplicationService:
    """Return a service of a spec. Raises KeyError."""
    if (found := _named(spec.services, service)) is None:
        raise KeyError(service)
    return found


def values_of(description: Description, service: str) -> ServiceValues:
    """Return the values of a service, which may be empty."""
    found = _named(description.values.services, service)
    return ServiceValues(name=service) if found is None else found


def _named(items: Sequence[_Named], name: str) -> _Named | None:
    """Return the item of that name. Only a miss, or a list that is not sorted, costs a scan."""
    index = bisect_left(items, name, key=attrgetter("name"))
    if index < len(items) and (found := items[index]).name == name:
        return found
    return next((each for each in items if each.name == name), None)


def values_by_service(description: Description) -> Mapping[str, ServiceValues]:
    """Return the values of all services, for many lookups. Any other name has empty ones."""
    found = {own.name: own for own in reversed(description.values.services)}
    return defaultdict(ServiceValues, found)


def replicas_of(service: ApplicationService) -> int:
    """Return the described number of a service's pods."""
    return service.replicas if service.HasField("replicas") else 1


def watch_s(spec: ApplicationSpec) -> float:
    """Return how long a release watches its new pods, unless a Deployment was edited to differ."""
    from holdfast.api.objects import rollouts

    stated_s = stated_watch_s(spec)
    return float(rollouts.DEFAULT_WINDOW_S if stated_s is None else stated_s)


def stated_watch_s(spec: ApplicationSpec) -> int | None:
    """Return the longest time for which a service asks to be watched, or None if none does."""
    updates = (service.update for service in spec.services)
    return max((u.monitorSeconds for u in updates if u.HasField("monitorSeconds")), default=None)


def is_lasting(service: ApplicationService) -> bool:
    """Return whether a service runs in a Deployment."""
    return service.mode != ServiceMode.JOB and not service.schedule


def pod_of(service: ApplicationService) -> str:
    """Return the service whose pod runs this one: itself, unless it uses another's network."""
    mode = service.networkMode
    return mode.removeprefix(GUEST_MODE) if mode.startswith(GUEST_MODE) else service.name


def is_served(service: ApplicationService) -> bool:
    """Return whether the gateway sends requests to a service."""
    return service.HasField("http") or bool(service.routes)


def code_of(spec: ApplicationSpec, service: ApplicationService) -> str:
    """Return what the services that run the same code have in common."""
    return layouts.of(spec).code or service.build.code or service.image


def image_of(service: ApplicationService) -> tuple[str, str]:
    """Return the name and the digest of a service's image."""
    return service.image, service.resolvedImage.digest


def written_volumes(service: ApplicationService) -> set[str]:
    """Return the volumes that a service mounts for writing."""
    return {mount.volume for mount in service.mounts if mount.volume and not mount.readOnly}


def has_names(service: ApplicationService) -> bool:
    """Return whether a defaulted service has names in the DNS, which come with its network."""
    return bool(service.networks or service.networkMode)


def hostname_field(hostname: str) -> str:
    """Return the field of a pod's spec that can hold a host name."""
    return "hostnameOverride" if label(hostname) else "hostname"


def container_name(spec: ApplicationSpec, service: str) -> str:
    """Return the name of a service's container, and of its workload unless it is a guest."""
    return layouts.of(spec).object_name(service)


def workload_of(spec: ApplicationSpec, service: ApplicationService) -> names.ObjectName:
    """Return the workload that runs a service."""
    kind = "Deployment" if is_lasting(service) else "CronJob" if service.schedule else "Job"
    return kind, container_name(spec, pod_of(service))


def is_claim(volume: ApplicationVolume) -> bool:
    """Return whether a volume is the claim of its name, whoever owns that."""
    return not (volume.HasField("hostPath") or volume.HasField("nfs"))


def is_given_to_user(mount: ServiceMount) -> bool:
    """Return whether a mount is to belong to the user of its service."""
    if mount.volume:
        return mount.exact and not mount.readOnly
    modes = (each.mode for each in mount.files if each.HasField("mode"))
    is_private = any(not mode & stat.S_IROTH for mode in modes)
    return mount.exact and is_private and not (mount.secretName or mount.options)


def needs_image_user(service: ApplicationService) -> bool:
    """Return whether a release must look up the user that a service's image names."""
    return not service.user and any(map(is_given_to_user, service.mounts))


def references_of(description: Description, service: str) -> dict[str, str]:
    """Return what the references in a service's templates stand for."""
    references = values_of(description, service).references
    return {name: to_text(value) for name, value in references.items()}


def variables_of(description: Description, service: str) -> dict[str, bytes]:
    """Return a service's environment, expanded and with the overrides. Raises ApiError.

    A variable whose value was never set is left out.
    """
    holder_of, variables = layouts.of(description.spec).holder_of, {}
    holder = holder_of(service)
    overrides = [v for v in description.overrides.variables if holder_of(v.service) == holder]
    overridden = {each.name for each in overrides}
    interpolator = templates.Interpolator(references_of(description, holder), is_secret=True)
    for name, template in variable_templates(description, holder).items():
        if template is None or name in overridden:
            continue
        try:
            variables[name] = interpolator.text(template).encode(errors="surrogateescape")
        except ValueError as error:
            message = f"services.{holder}.environment.{name}: {error}"
            raise ApiError(Reason.BAD_REQUEST, message) from None
    for override in overrides:
        if override.removed:
            variables.pop(override.name, None)
        else:
            values = values_of(description, override.service).overrides
            variables[override.name] = values.get(override.name, b"")
    return variables


def command_templates(service: ApplicationService) -> list[list[str]]:
    """Return the entry point, the command, the health check, the hooks and each `ReleaseTask`.

    The templates of all `preStart` hooks, with those of their variables, are one list.
    """
    return [
        [*service.entrypoint],
        [*service.command],
        [*service.healthCheck.handler.exec.command],
        [*service.lifecycle.postStart.exec.command],
        [*service.lifecycle.preStop.exec.command],
        [
            word
            for hook in service.preStart
            for word in (*hook.entrypoint, *hook.command, *(each.value for each in hook.variables))
        ],
        [*service.checkCommand],
        [*service.releaseCommand],
    ]


def commands_of(description: Description, service: str) -> list[list[str]]:
    """Return `command_templates`, expanded. They may have passwords. Raises ApiError."""
    interpolator = templates.Interpolator(references_of(description, service), is_secret=True)
    commands = command_templates(service_of(description.spec, service))
    try:
        return [[*map(interpolator.text, words)] for words in commands]
    except ValueError as error:
        raise ApiError(Reason.BAD_REQUEST, f"services.{service}.command: {error}") from None


def hosts_of(description: Description, service: str, *, is_copy: bool = False) -> ServiceHttp:
    """Return how the gateway serves a service, with the overrides. It may have no hosts.

    A copy has only the hosts of its overrides, because the described ones are the original's (I14).
    """
    described = service_of(description.spec, service)
    http = copy_of(described.http)
    if not described.HasField("http"):
        return http
    is_redirect = dict.fromkeys(http.hosts, False) | dict.fromkeys(http.redirects, True)
    if is_copy:
        is_redirect.clear()
    for override in description.overrides.hosts:
        if override.service != service:
            continue
        if override.removed:
            is_redirect.pop(override.host, None)
        else:
            is_redirect[override.host] = override.redirect
    http.hosts[:] = [host for host in is_redirect if not is_redirect[host]]
    http.redirects[:] = [host for host in is_redirect if is_redirect[host] and http.hosts]
    return http


def unset_references(description: Description, service: str) -> list[UnsetReference]:
    """Return what a service refers to in vain, as in a clone that has no `.env`.

    A reference with a default, or one in a command, counts only if its name suggests a secret.
    """
    references = references_of(description, service)
    found = dict(values_of(description, service).unset)
    for name, template in variable_templates(description, service).items():
        if unset := [name] if template is None else _unset_in(template, references):
            found.setdefault(f"environment.{name}", max(unset, key=templates.is_private))
    for words in command_templates(service_of(description.spec, service)):
        unset = [name for word in words for name in _unset_in(word, references)]
        if private := [*filter(templates.is_private, unset)]:
            found.setdefault("command", private[0])
    return [UnsetReference(*item) for item in sorted(found.items())]


def names_used_by(description: Description, service: str) -> set[str]:
    """Return the names to which the templates of a service refer."""
    found = _keyed_templates(description, service)
    return {name for _, template in found for name in templates.names_in(template)}


def missing_references(description: Description, service: str) -> dict[str, str]:
    """Return the names that have neither a value nor a default, each with a key that needs it."""
    missing: list[str] = []
    references = references_of(description, service)
    interpolator = templates.Interpolator(references, missing.append, is_secret=True)
    variables = description.overrides.variables
    overridden = {f"environment.{each.name}" for each in variables if each.service == service}
    found: dict[str, str] = {}
    for key, template in _keyed_templates(description, service):
        try:
            interpolator.text("" if key in overridden else template)
        except templates.MissingValueError as error:
            missing.append(error.name)
        except ValueError:  # The compiler reports it.
            pass
        while missing:
            found.setdefault(missing.pop(), key)
    return found


def with_salt(description: Description, salt: bytes) -> Description:
    """Return a description whose digests have this salt, unless that is empty."""
    if not salt or salt == description.values.salt:
        return description
    values = copy_of(description.values)
    values.salt = salt
    return description._replace(values=values)


def values_from(
    spec: ApplicationSpec, data: Mapping[str, bytes], previous: ApplicationValues
) -> ApplicationValues:
    """Return the values that a spec needs, from the data of its `valuesFrom` or else `previous`."""
    values, earlier = copy_of(previous), {each.name: each for each in previous.services}
    values.ClearField("services")
    values.ClearField("stored")
    for service in spec.services:
        own, old = values.services.add(name=service.name), earlier.get(service.name)
        old = old or ServiceValues()
        texts = [word for words in command_templates(service) for word in words]
        for variable in service.variables:
            name = variable.name
            if variable.HasField("value"):
                texts.append(variable.value)
            elif name in data:
                own.variables[name] = data[name].replace(b"$", b"$$")
            elif (template := old.variables.get(name)) is not None:
                own.variables[name] = template
                texts.append(to_text(template))
        for key in _file_keys(service):
            if (contents := data.get(key, old.files.get(key))) is not None:
                own.files[key] = contents
            if key in old.fileTemplates and key not in data:
                own.fileTemplates[key] = old.fileTemplates[key]
                texts.append(to_text(old.fileTemplates[key]))
        _take_references(own, texts, data, old)
        own.overrides.update(old.overrides)
        described = {variable.name for variable in service.variables} - data.keys()
        own.inherited.extend(name for name in old.inherited if name in described)
        own.storedAs.update({n: key for n, key in old.storedAs.items() if n in described})
        if old.takesStored:
            own.takesStored = True
    return values


def _take_references(
    own: ServiceValues, texts: list[str], data: Mapping[str, bytes], old: ServiceValues
) -> None:
    """Add what some templates refer to, and what that is made of."""
    while texts:
        for name in templates.names_in(texts.pop()):
            if (
                value := data.get(name, old.references.get(name))
            ) is None or name in own.references:
                continue
            own.references[name] = value
            if name in old.referenceTemplates and name not in data:
                own.referenceTemplates[name] = old.referenceTemplates[name]
                texts.append(to_text(old.referenceTemplates[name]))


def volume_writers(spec: ApplicationSpec) -> dict[str, list[VolumeWriter]]:
    """Return the writers of each volume by its name. A volume that is only read has none."""
    writers: dict[str, list[VolumeWriter]] = {volume.name: [] for volume in spec.volumes}
    for service in spec.services:
        writer = VolumeWriter(service.name, replicas_of(service) if is_lasting(service) else 0)
        written = (each.volume for each in service.mounts if each.volume and not each.readOnly)
        for name in dict.fromkeys(written):
            writers.setdefault(name, []).append(writer)
    return writers


def sole_writers(spec: ApplicationSpec) -> dict[str, str]:
    """Return, by volume, the service whose one pod is the only one that always writes to it."""
    pods = {service.name: pod_of(service) for service in spec.services}
    sole = {}
    for volume, writers in volume_writers(spec).items():
        lasting = {pods[each.service]: each.pods for each in writers if each.pods}
        if sum(lasting.values()) == 1:
            sole[volume] = next(iter(lasting))
    return sole


def process_of(description: Description, service: str) -> bytes:
    """Return bytes that change with what a service's containers run. They contain its secrets."""
    process = copy_of(service_of(description.spec, service))
    for field in ("replicas", "http", "routes", "releaseCommand", "backup", "update", "variables"):
        process.ClearField(field)
    for setting in ("checkCommand", "role", "resolvedRole", "restart"):
        process.ClearField(setting)
    process.ClearField("maxRestarts")  # `up` and `deploy` differ in it.
    if process.resolvedImage.folders:  # The digest covers them, and stored specs may lack them.
        process.resolvedImage.ClearField("folders")
    own = values_of(description, service)
    values = ServiceValues(
        references=own.references, variables=variables_of(description, service), files=own.files
    )
    return b"".join(each.SerializeToString(deterministic=True) for each in (process, values))


def variable_templates(description: Description, service: str) -> dict[str, str | None]:
    """Return the template of each described variable of a service, or None if it has none."""
    hidden = values_of(description, service).variables
    found: dict[str, str | None] = {}
    for variable in service_of(description.spec, service).variables:
        if variable.HasField("value"):
            found[variable.name] = variable.value
        else:
            template = hidden.get(variable.name)
            found[variable.name] = None if template is None else to_text(template)
    return found


def _keyed_templates(description: Description, service: str) -> Iterator[tuple[str, str]]:
    """Yield all templates of a service, each with its key in a Compose file."""
    own = values_of(description, service)
    for name, template in variable_templates(description, service).items():
        yield f"environment.{name}", template or ""
    for words in command_templates(service_of(description.spec, service)):
        yield from (("command", word) for word in words)
    for key, made in (("environment", own.referenceTemplates), ("configs", own.fileTemplates)):
        yield from ((key, to_text(made[name])) for name in sorted(made))


def _unset_in(template: str, references: Mapping[str, str]) -> list[str]:
    interpolator = templates.Interpolator(references, is_secret=True)
    try:
        interpolator.text(template)
    except ValueError:  # The compiler reports it.
        return []
    return interpolator.unset


def _file_keys(service: ApplicationService) -> list[str]:
    keys = [file.key for mount in service.mounts for file in mount.files]
    return keys + [route.usersKey for route in service.routes if route.usersKey]


def command_job(spec: ApplicationSpec, service: str, task: ReleaseTask, number: int) -> str:
    """Return the name of the Job that runs a service's release command or check in a release."""
    return names.object_name(container_name(spec, service), task, str(number))


def with_images(description: Description, images: Mapping[str, ResolvedImage]) -> Description:
    """Return a description whose services have these resolved images."""
    spec = copy_of(description.spec)
    for service in spec.services:
        if service.name in images:
            service.resolvedImage.CopyFrom(images[service.name])
    return description._replace(spec=spec)


def adopt_volumes(spec: ApplicationSpec, source: ApplicationSpec, wanted: Iterable[str]) -> None:
    """Add volumes of `source` to a copy of a spec, unless it has them."""
    missing = {*wanted} - {volume.name for volume in spec.volumes}
    spec.volumes.extend(volume for volume in source.volumes if volume.name in missing)
