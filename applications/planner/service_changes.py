"""Say what a plan does to each service, for `status.services` and for a dry run.

The result comes from the changes of the live objects, so it includes the edits that a release
replaces. The role `view` reads it, so it names variables and never has a value.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING

from holdfast.api.applications.v1.applications_pb2 import (
    ApplicationService,
    ApplicationSpec,
    ServiceChange,
)
from holdfast.applications.model import (
    changes,
    descriptions,
    layouts,
    losses,
    names,
    objects,
    ownership,
    slots,
)
from holdfast.applications.model.records import (
    TASKS,
    ObjectChange,
    ReleaseBasis,
    ReleaseRecord,
    ServiceAction,
    StepPurpose,
)
from holdfast.applications.planner import addresses, copied_assets, gaps, object_changes
from holdfast.applications.planner.inputs import running_spec
from holdfast.system.text import phrases

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import ReleaseOptions
    from holdfast.applications.model.merge import Tree
    from holdfast.applications.model.names import ObjectName
    from holdfast.applications.model.observation import ObservedApplication
    from holdfast.applications.planner.planner import ReleasePlan

NAMES_MAX = 100
"""The most names in one list. An entry such as "and 3 more" then counts the others."""
_SETTINGS = {
    "command": ("entrypoint", "command", "workingDir"),
    "user": ("user",),
    "schedule": ("schedule", "timeZone"),
    "dependencies": ("dependsOn",),
    "mounts": ("mounts", "volumesFrom"),
    "hooks": ("preStart",),
    "networks": ("networks", "networkMode", "aliases", "containerName", "headless"),
    "ports": ("ports",),
    "routes": ("routes",),
    "release command": ("releaseCommand", "backup"),
    "check": ("checkCommand",),
    "health check": ("healthCheck", "healthSettings"),
    "resources": ("resources", "ulimits", "pidsLimit"),
    "devices": ("devices",),
    "privileges": ("securityContext",),
    "restart policy": ("mode", "retries", "maxRestarts", "restart"),
    "placement": ("placement",),
    "update settings": ("update",),
}
"""The fields of a service by the words for them."""
_HTTP_SETTINGS = {
    "port": "port",
    "issuer": "issuer",
    "health path": "healthPath",
    "passthrough": "passthrough",
    "port for challenges": "challengePort",
}


def summarize(
    plan: ReleasePlan, basis: ReleaseBasis, options: ReleaseOptions, observed: ObservedApplication
) -> list[ServiceChange]:
    """Return the change of each service, in order of name."""
    planned = _PlannedServices(plan, basis.previous)
    found = [planned.change_of(name) for name in sorted({*planned.old, *planned.new})]
    left_out = [each for each in found if each.name in options.inactiveServices]
    if options.unwatched:  # `compose up` speaks only of the services that it was asked to start.
        return [
            each for each in found if each not in left_out or each.action != ServiceAction.UNCHANGED
        ]
    for change in left_out:
        change.details.append("is not updated from the files, because no --profile enables it")
    if not plan.is_unchanged:
        _add_roles(found, plan.record.description.spec, basis)
        spec = plan.record.description.spec
        order = gaps.find(spec, planned.restarted())
        assets = copied_assets.gaps(spec, plan.changes)
        for change in (each for each in found if each.name in order or each.name in assets):
            change.gap = ". It ".join(s[change.name] for s in (order, assets) if change.name in s)
        ports = addresses.find(plan.record, observed)
        for change in found:
            change.ports.extend(ports.get(change.name, ()))
            if observed.has_several_nodes and (held_by := planned.newly_held(change.name)):
                change.details.append(losses.held_phrase(held_by))
    return found


def _add_roles(found: Sequence[ServiceChange], spec: ApplicationSpec, basis: ReleaseBasis) -> None:
    """Add the roles and uses that differ from those in effect, or from the last that were shown.

    `compose up` shows no plan, and a site or a lone service without volumes has nothing to decide.
    """
    if layouts.of(spec).code or (len(spec.services) == 1 and not spec.volumes):
        return
    shown = (r.status.spec for r in reversed(basis.history) if not r.spec.options.unwatched)
    earlier = next(shown, ApplicationSpec()), running_spec(basis)
    known = set.intersection(*map(_decisions_in, earlier))
    services = {each.name: each for each in spec.services}
    uses = {each.name: each.resolvedUse for each in spec.volumes}
    for change in (each for each in found if each.name in services):
        service = services[change.name]
        if ("service", service.name, service.resolvedRole) not in known:
            change.role = service.resolvedRole
        for name in {mount.volume for mount in service.mounts} & uses.keys():
            if ("volume", name, uses[name]) not in known:
                change.volumeUses.update({name: uses[name]})


def _decisions_in(spec: ApplicationSpec) -> set[tuple[str, str, str]]:
    found = {("service", each.name, each.resolvedRole) for each in spec.services}
    return found | {("volume", each.name, each.resolvedUse) for each in spec.volumes}


class _PlannedServices:
    """The changes of a plan, sorted by service."""

    def __init__(self, plan: ReleasePlan, previous: ReleaseRecord | None) -> None:
        self._plan, self._spec = plan, plan.record.description.spec
        self.new = {each.name: each for each in self._spec.services}
        self.old = (
            {each.name: each for each in previous.description.spec.services} if previous else {}
        )
        self._changes = {change.key: change for change in plan.changes}
        self._owned: dict[str, list[ObjectChange]] = {}
        recorded = {**(previous.objects if previous else {}), **plan.record.objects}
        for key in self._changes.keys() & recorded.keys():
            self._owned.setdefault(recorded[key].service, []).append(self._changes[key])

    def change_of(self, name: str) -> ServiceChange:
        result, owned = ServiceChange(name=name), self._owned.get(name, [])
        ingresses = [each for each in owned if each.kind == "Ingress"]
        served = {host for each in ingresses for host in objects.hosts_of(each.before)}
        wanted = {host for each in ingresses for host in objects.hosts_of(each.after)}
        result.addedHosts.extend(_listed(wanted - served))
        result.removedHosts.extend(_listed(served - wanted))
        if (service := self.new.get(name)) is None:
            result.action = ServiceAction.REMOVED
            return result
        workload = self._get(descriptions.workload_of(self._spec, service))
        container = descriptions.container_name(self._spec, name)
        # It may move into the pod of another service, or become a scheduled task.
        former = self._get(descriptions.workload_of(self._spec, self.old.get(name, service)))
        before, after = (_image_of(tree, container) for tree in (former.before, workload.after))
        if before != after:
            result.image = service.image
        variables = self._get(ownership.variables_key(self._spec, name))
        _compare_variables(variables, result)
        if before is None and after is not None:
            result.action = ServiceAction.ADDED
            result.details.extend(self._volumes(service))
        else:
            sources = objects.sources_of(workload.after).keys() - {variables.key}
            read = [self._get(key) for key in sources]
            result.details.extend(self._details(service, workload, read))
            is_changed = any(map(changes.is_material, (workload, *read, *owned)))
            if is_changed and result == ServiceChange(name=name):
                result.details.append("changes its settings")
            is_same = result == ServiceChange(name=name)
            result.action = ServiceAction.UNCHANGED if is_same else ServiceAction.CHANGED
        result.details.extend(self._commands(service))
        return result

    def restarted(self) -> dict[ObjectName, Tree]:
        """Return the Deployments whose running pods are replaced by others, as they will be."""
        return {
            key: change.after
            for key, change in self._changes.items()
            if change.after and objects.has_pods(change.after)
            if object_changes.replaces_pods(change, self._changes)
        }

    def newly_held(self, name: str) -> list[str]:
        """Return the volumes that keep a service's several pods together, if that is new."""
        if name not in self.new:
            return []
        workload = self._get(descriptions.workload_of(self._spec, self.new[name]))
        if slots.kind_of(self.new[name]) or workload.kind != "Deployment":
            return []
        old, new = (self._holders(tree) for tree in (workload.before, workload.after))
        return new if new != old else []

    def _holders(self, deployment: Tree | None) -> list[str]:
        if deployment is None or deployment["spec"].get("replicas", 1) < 2:
            return []
        claims = (self._get((names.CLAIM, name)).after for name in objects.claims_of(deployment))
        return sorted(
            each["metadata"]["name"]
            for each in claims
            if each and "ReadWriteMany" not in each["spec"]["accessModes"]
        )

    def _get(self, key: ObjectName) -> ObjectChange:
        return self._changes.get(key) or ObjectChange(*key, None, None, None)

    def _details(
        self, service: ApplicationService, workload: ObjectChange, read: Sequence[ObjectChange]
    ) -> Iterator[str]:
        settings = [*_changed_settings(self.old.get(service.name, service), service)]
        for source in filter(changes.is_material, read):
            is_words = source.name == names.words_secret(workload.name)
            settings.append("command" if is_words else "files")
        if settings:
            yield f"changes its {', '.join(dict.fromkeys(settings))}"
        if workload.kind == "Deployment" and workload.before and workload.after:
            old, new = (
                tree["spec"].get("replicas", 1) for tree in (workload.before, workload.after)
            )
            if old != new:
                yield f"scales from {old} to {new}"
        if workload.kind == "Job" and workload.before != workload.after:
            yield "runs again"
        yield from self._volumes(service)

    def _volumes(self, service: ApplicationService) -> Iterator[str]:
        """Yield what happens to its volumes, by path, because Holdfast has made up some names."""
        for mount in service.mounts:
            claim = self._get((names.CLAIM, mount.volume))
            if claim.before is None and claim.after is not None:
                yield f"creates a volume at {mount.path}"
            elif _size_of(claim.before) != _size_of(claim.after):
                yield f"grows the volume at {mount.path} to {_size_of(claim.after)}"

    def _commands(self, service: ApplicationService) -> Iterator[str]:
        planned = () if self._plan.is_unchanged else self._plan.record.steps
        for step in (each for each in planned if each.purpose in TASKS):
            task = TASKS[step.purpose]
            job = descriptions.command_job(self._spec, service.name, task, self._plan.number)
            if ("Job", job) in step.awaited:
                has_backup = service.backup and step.purpose is StepPurpose.COMMAND
                yield f"runs its {task.noun}{' after a backup' * has_backup}"


def _listed(found: Iterable[str]) -> list[str]:
    return phrases.list_first(sorted(found), NAMES_MAX)


def _image_of(workload: Tree | None, container: str) -> tuple[str, str] | None:
    """Return what identifies the image of a container, or None if there is no such container."""
    found = (each for each in objects.containers_of(workload) if each["name"] == container)
    digests = objects.annotations_of(objects.template_of(workload))
    return next(((e["image"], digests.get(names.IMAGE_DIGEST_ANNOTATION, "")) for e in found), None)


def _size_of(claim: Tree | None) -> str:
    requests = (claim or {}).get("spec", {}).get("resources", {}).get("requests", {})
    return str(requests.get("storage", ""))


def _compare_variables(secret: ObjectChange, result: ServiceChange) -> None:
    old: Mapping[str, str] = (secret.before or {}).get("data", {})
    new: Mapping[str, str] = (secret.after or {}).get("data", {})
    result.addedVariables.extend(_listed(new.keys() - old.keys()))
    result.changedVariables.extend(_listed(n for n in new if old.get(n, new[n]) != new[n]))
    result.removedVariables.extend(_listed(old.keys() - new.keys()))


def _changed_settings(old: ApplicationService, new: ApplicationService) -> Iterator[str]:
    for word, fields in _SETTINGS.items():
        if any(getattr(old, field) != getattr(new, field) for field in fields):
            yield word
    if old.HasField("http") and new.HasField("http"):
        for word, field in _HTTP_SETTINGS.items():
            if getattr(old.http, field) != getattr(new.http, field):
                yield word
