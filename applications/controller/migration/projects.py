"""Read the description of a Compose project from its objects.

The objects have the commands with every ${NAME} expanded, so any word may be a password. The words
therefore go into the values, and the spec has only references to them.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import copy
import posixpath
import shlex
from collections.abc import Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.applications.v1 import applications_pb2 as api
from holdfast.api.apps.v1.apps_pb2 import Deployment
from holdfast.api.batch.v1.batch_pb2 import CronJob, Job
from holdfast.api.objects import reloader, run_states
from holdfast.api.objects.application_labels import holds_variables
from holdfast.api.objects.dependencies import DEPENDS_ON
from holdfast.api.objects.first_request import FIRST_REQUEST
from holdfast.api.objects.labels import ARCHITECTURE_LABEL
from holdfast.applications.compose.disclosures import SECRET_LABEL
from holdfast.applications.controller.migration import manifests, mounts, networks, services
from holdfast.applications.model import (
    descriptions,
    layouts,
    names,
    objects,
    shared_pods,
    templates,
    validation,
)
from holdfast.applications.model.descriptions import DependencyCondition, Description, ServiceMode
from holdfast.applications.model.records import RecordedObject, ReleaseRecord
from holdfast.applications.model.service_workloads import ServiceWorkload, template_of

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.applications.controller.migration.manifests import ReleasedObjects
    from holdfast.applications.model.merge import Tree

_DERIVED = (
    *services.POLICY,
    DEPENDS_ON,
    reloader.AUTO,
    manifests.BUILT_AS,
    names.COPIED_FROM,
    names.DIGEST_ANNOTATION,
    names.PORTS_ANNOTATION,
    names.RELEASE_COMMAND_ANNOTATION,
)
"""The annotations of a workload that follow from the rest of its service."""
_BUILT = (names.PUSHED_IMAGE_PREFIX, names.BUILT_IMAGE_PREFIX)
_SECRET_LENGTH_MIN = 4
_ENDINGS = ("", "_", "-", ".", "__", "--")
"""What may end a name in a Compose file, but not the value of a label."""


class _Member(NamedTuple):
    """A service in a pod."""

    service: api.ApplicationService
    container: core.Container


def name_of(label: str) -> str:
    """Return the name of the project or the service for which `names.label_value` is `label`."""
    stem = label.rpartition("-")[0]
    stems = (stem, stem.replace("-", "_"), f"_{stem}")
    candidates = (each + ending for each in stems for ending in _ENDINGS)
    return next((name for name in candidates if names.label_value(name) == label), label)


def reconstruct(state: ReleasedObjects) -> ReleaseRecord:
    """Return the description and the described objects of a project. Raises one of `DAMAGE`."""
    reader = _ProjectReader(state)
    description = reader.read()
    compiled = state.compile(description)
    known = {names.label_value(each.name): each.name for each in description.spec.services}
    recorded = {}
    for key, tree in state.manifests.items():
        owner = known.get(tree["metadata"].get("labels", {}).get(names.SERVICE_LABEL, ""), "")
        is_shared = key[0] == names.CLAIM or (key in compiled and not compiled[key].service)
        # What the description does not account for stays out, so that no release removes it.
        if key in compiled or key[0] in (names.CLAIM, "ConfigMap") or _holds_variables(key, tree):
            recorded[key] = RecordedObject(
                reader.overridden.get(key, tree), "" if is_shared else owner
            )
    for key, each in compiled.items():
        # A missing object counts as deleted by a user, unless only this Holdfast would make it.
        if key in reader.rehosted or (key not in recorded and key[0] != "Secret"):
            recorded[key] = services.as_written(each) if key in state.live else each
    return ReleaseRecord(description, recorded)


def _holds_variables(key: names.ObjectName, tree: Tree) -> bool:
    return key[0] == "Secret" and holds_variables(key[1], tree["metadata"].get("labels", {}))


class _ProjectReader:
    """Reads one state of a project."""

    def __init__(self, state: ReleasedObjects) -> None:
        self._state = state
        self._spec = api.ApplicationSpec(name=state.name, layout=layouts.PROJECT)
        self._description = Description(
            self._spec, api.ApplicationValues(), api.ApplicationOverrides()
        )
        self.overridden: dict[names.ObjectName, Tree] = {}
        """The manifests that `app set` has changed, as they are with its overrides."""
        self.rehosted: set[names.ObjectName] = set()
        """The Ingresses whose hosts `app host` has changed."""

    def read(self) -> Description:
        """Return the description."""
        state = self._state
        everything: list[ServiceWorkload] = [
            *state.all_described(Deployment),
            *state.all_described(CronJob),
            *state.all_described(Job),
        ]
        owners: dict[str, tuple[api.ApplicationService, ServiceWorkload]] = {}
        for workload in everything:
            if workload.metadata.name not in owners and _is_service(workload):
                owners[workload.metadata.name] = self._read_workload(workload), workload
        for service, workload in owners.values():
            for reference in workload.metadata.annotations.get(DEPENDS_ON, "").split(","):
                kind, _, rest = reference.strip().partition("/")
                name, _, suffix = rest.partition(":")
                if name in owners and type(owners[name][1]).__name__.lower() == kind:
                    service.dependsOn.add(
                        name=owners[name][0].name, condition=_condition(kind, suffix)
                    )
        self._read_leftovers()
        validation.default_spec(self._spec)
        return self._description

    def _read_workload(self, workload: ServiceWorkload) -> api.ApplicationService:
        """Add the services in a workload's pod, and return the one that owns the pod."""
        state, template, annotations = (
            self._state,
            template_of(workload),
            workload.metadata.annotations,
        )
        members = [
            _Member(self._spec.services.add(name=_service_name(label, container)), container)
            for label, container in shared_pods.containers_of(template).items()
        ]
        owner, main = members[0]
        _read_lifetime(owner, workload)
        _read_pod(owner.pod, template)
        networks.read_networks(state, self._spec, owner, template)
        networks.read_ports(state, owner, main, annotations)
        networks.read_aliases(state, [member.service for member in members], template)
        if any(port.name == names.HTTP_PORT_NAME for port in main.ports):
            self._read_hosts(owner, template, main)
        if isinstance(workload, Deployment):
            _read_strategy(owner, workload)
        for member in members:
            values = services.values_of(self._description, member.service.name)
            _read_container(member, values, annotations)
            mounts.read(state, self._description, member.service, template.spec, member.container)
            networks.read_routes(state, member.service, values)
            self._read_variables(member, workload)
        for guest, _ in members[1:]:
            _read_guest(guest, members[0])
        if text := annotations.get(names.RELEASE_COMMAND_ANNOTATION):
            values = services.values_of(self._description, owner.name)
            owner.releaseCommand.extend(_hidden(values, "RELEASE", shlex.split(text), shown=1))
        owner.annotations.update(self._public(owner, annotations, _DERIVED))
        derived = (FIRST_REQUEST, run_states.MAY_COMPLETE)
        owner.pod.annotations.update(self._public(owner, template.metadata.annotations, derived))
        return owner

    def _read_hosts(
        self,
        service: api.ApplicationService,
        template: core.PodTemplateSpec,
        container: core.Container,
    ) -> None:
        state, is_copy = self._state, bool(self._state.copied_from)
        keys = [
            ("Ingress", name) for name in (container.name, names.redirects_ingress(container.name))
        ]
        # The Ingress that `app host add --redirect` has created was never described.
        described = {
            key: state.manifests[key]
            for key in keys
            if key in state.live and (key == keys[0] or manifests.is_described(state.live[key]))
        }
        services.read_http(service.http, template, container, described, is_copy=is_copy)
        if services.read_host_overrides(self._description, service, state.live, is_copy=is_copy):
            self.rehosted.update(keys)

    def _read_variables(self, member: _Member, workload: ServiceWorkload) -> None:
        """Read the variables, which are in a Secret, or before 0.4.0 in the pod template."""
        state, (service, container) = self._state, member
        key = type(workload).__name__, workload.metadata.name
        entries = [entry for entry in container.env if not entry.HasField("valueFrom")]
        inline = {entry.name: services.unescaped(entry.value).encode() for entry in entries}
        secret = "Secret", names.variables_secret(container.name)
        stored, live = (
            manifests.data_of(state.live.get(secret)),
            _find(state.live[key], container.name),
        )
        remaining = {entry["name"] for entry in live.get("env", ())}
        described = state.described_data(secret[1]) | inline
        actual = stored | {name: inline[name] for name in inline.keys() & remaining}
        if service.HasField("http") and inline.get("PORT") == b"%d" % service.http.port:
            # The compiler adds that one, unless `app set` has replaced it.
            del described["PORT"]
            if "PORT" in remaining:
                del actual["PORT"]
        services.read_variables(self._description, service.name, described, actual)
        if secret not in state.live:
            return
        self._keep_data(secret)
        manifest = copy.deepcopy(self.overridden.get(key, state.manifests[key]))
        written = _find(manifest, container.name)
        if kept := [entry for entry in written.pop("env", ()) if entry["name"] in remaining]:
            written["env"] = kept
        if "envFrom" not in written and secret in objects.sources_of(state.live[key]):
            written["envFrom"] = [{"secretRef": {"name": secret[1]}}]
        self.overridden[key] = manifest

    def _keep_data(self, secret: names.ObjectName) -> None:
        data = self._state.live[secret].get("data")
        manifest = objects.emptied(self._state.manifests[secret])
        self.overridden[secret] = manifest | ({"data": data} if data else {})

    def _read_leftovers(self) -> None:
        """Add the volumes and the overrides of the services that are down or have left."""
        state, declared = self._state, {volume.name for volume in self._spec.volumes}
        for key, tree in sorted(state.live.items()):
            if key[0] == names.CLAIM and key[1] not in declared:
                self._spec.volumes.append(mounts.claimed_volume(state, key[1]))
            elif _holds_variables(key, tree) and key not in self.overridden:
                service = name_of(tree["metadata"]["labels"][names.SERVICE_LABEL])
                if key[1] == names.variables_secret(names.object_name(service)):
                    sides = state.described_data(key[1]), manifests.data_of(tree)
                    services.read_variables(self._description, service, *sides)
                    self._keep_data(key)

    def _public(
        self,
        service: api.ApplicationService,
        annotations: Mapping[str, str],
        derived: Sequence[str],
    ) -> dict[str, str]:
        """Return the Docker labels among some annotations, except those that may be secrets."""
        secrets = [
            value.decode(errors="replace")
            for name, value in descriptions.variables_of(self._description, service.name).items()
            if templates.is_private(name) and len(value) >= _SECRET_LENGTH_MIN
        ]
        return {
            key: text
            for key, text in annotations.items()
            if key not in derived and not SECRET_LABEL.search(key)
            if not any(secret in text for secret in secrets)
        }


def _is_service(workload: ServiceWorkload) -> bool:
    """Return whether a workload runs a service of the project.

    A Job that was started by hand has the labels of its task, but another name.
    """
    containers = shared_pods.containers_of(template_of(workload))
    label, container = next(iter(containers.items()))
    return bool(label) and container.name == workload.metadata.name


def _service_name(label: str, container: core.Container) -> str:
    name = name_of(label)
    return name if names.object_name(name) == container.name else container.name


def _find(workload: Tree, container: str) -> Tree:
    return next((each for each in objects.containers_of(workload) if each["name"] == container), {})


def _condition(kind: str, suffix: str) -> DependencyCondition:
    if suffix:
        return DependencyCondition.STARTED
    return DependencyCondition.COMPLETED if kind == "job" else DependencyCondition.HEALTHY


def _read_lifetime(service: api.ApplicationService, workload: ServiceWorkload) -> None:
    if isinstance(workload, Deployment):
        replicas = workload.spec.replicas if workload.spec.HasField("replicas") else 1
        if run_states.MAY_COMPLETE in workload.spec.template.metadata.annotations:
            service.mode = ServiceMode.FINITE
    else:
        if isinstance(workload, CronJob):
            job, service.schedule = workload.spec.jobTemplate.spec, workload.spec.schedule
            if workload.spec.timeZone:
                service.timeZone = workload.spec.timeZone
        else:
            job, service.mode = workload.spec, ServiceMode.JOB
        replicas = job.completions if job.HasField("completions") else 1
        if job.template.spec.restartPolicy == "OnFailure":
            service.retries = job.backoffLimit
    if replicas != 1:
        service.replicas = replicas


def _read_strategy(service: api.ApplicationService, deployment: Deployment) -> None:
    """Describe how a Deployment replaces its pods.

    A service with hosts overlapped by default, so its strategy does not show a request.
    """
    strategy = deployment.spec.strategy
    services.read_update(service.update, deployment.metadata.annotations)
    if strategy.type == "Recreate":
        service.update.order = descriptions.STOP_FIRST
    elif strategy.rollingUpdate.HasField("maxUnavailable") and not service.HasField("http"):
        unavailable = strategy.rollingUpdate.maxUnavailable
        if not (unavailable.intVal or unavailable.strVal):
            service.update.order = descriptions.START_FIRST


def _read_pod(settings: api.ServicePod, template: core.PodTemplateSpec) -> None:
    pod = template.spec
    required = pod.affinity.nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution
    fields = (field for term in required.nodeSelectorTerms for field in term.matchFields)
    has_grace = pod.HasField("terminationGracePeriodSeconds")
    settings.MergeFrom(
        api.ServicePod(
            hostname=pod.hostname or None,
            hostAliases=pod.hostAliases,
            dnsConfig=pod.dnsConfig if pod.dnsConfig.ByteSize() else None,
            securityContext=pod.securityContext if pod.securityContext.ByteSize() else None,
            hostPID=pod.hostPID or None,
            hostIPC=pod.hostIPC or None,
            init=pod.shareProcessNamespace or None,
            terminationGracePeriodSeconds=pod.terminationGracePeriodSeconds if has_grace else None,
            nodeSelector=pod.nodeSelector,
            nodes=[node for field in fields if field.operator == "In" for node in field.values],
        )
    )


def _read_guest(guest: api.ApplicationService, owner: _Member) -> None:
    """Describe a service that runs in the pod of another.

    The settings of a shared pod cannot be told apart, so its owner has them all.
    """
    guest.networkMode = descriptions.GUEST_MODE + owner.service.name
    guest.pod.terminationGracePeriodSeconds = 0
    if owner.service.HasField("replicas"):
        guest.replicas = owner.service.replicas
    is_awaited = owner.container.HasField("startupProbe")
    condition = DependencyCondition.HEALTHY if is_awaited else DependencyCondition.STARTED
    guest.dependsOn.add(name=owner.service.name, condition=condition)


def _read_container(
    member: _Member, values: api.ServiceValues, annotations: Mapping[str, str]
) -> None:
    service, container = member
    is_checked = container.readinessProbe.handler.HasField("exec")
    service.MergeFrom(
        api.ApplicationService(
            image=container.image,
            imagePullPolicy=container.imagePullPolicy or None,
            entrypoint=_hidden(values, "ENTRYPOINT", map(services.unescaped, container.command), 1),
            command=_hidden(values, "COMMAND", map(services.unescaped, container.args), 0),
            workingDir=container.workingDir or None,
            healthCheck=container.readinessProbe if is_checked else None,
            lifecycle=container.lifecycle if container.lifecycle.ByteSize() else None,
            resources=container.resources if container.resources.ByteSize() else None,
            securityContext=container.securityContext
            if container.securityContext.ByteSize()
            else None,
            stdin=container.stdin or None,
            tty=container.tty or None,
        )
    )
    if check := service.healthCheck.handler.exec.command:
        check[:] = _hidden(values, "CHECK", map(services.unescaped, check), 1)
    for place, hook in (
        ("START", service.lifecycle.postStart),
        ("STOP", service.lifecycle.preStop),
    ):
        if hook.exec.command:
            hook.exec.command[:] = _hidden(values, place, hook.exec.command, 1)
    built = dict(
        item.partition("=")[::2] for item in annotations.get(manifests.BUILT_AS, "").split(",")
    )
    if container.image.startswith(_BUILT):
        service.build.code = container.image.rpartition(":")[2]  # It is a digest of the contents.
        if name := built.get(names.label_value(service.name)):
            service.build.name = name
        if architecture := service.pod.nodeSelector.get(ARCHITECTURE_LABEL):
            service.build.architecture = architecture


def _hidden(values: api.ServiceValues, place: str, texts: Iterable[str], shown: int) -> list[str]:
    """Return the templates of a command. Only its first `shown` words, and `sh -c`, are literal."""
    words = [*texts]
    if words[1:2] == ["-c"] and posixpath.basename(words[0]) in ("sh", "bash"):
        shown = 2
    result = [templates.literal(word) for word in words[:shown]]
    for index, word in enumerate(words[shown:], shown):
        name = f"MIGRATED_{place}_{index}"
        values.references[name] = word.encode()
        result.append(f"${{{name}}}")
    return result
