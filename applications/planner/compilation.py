"""Compile a description, and keep the recorded objects of the services that it has not changed.

A service has changed if this compiler makes different objects of its earlier description. So
neither a new version of Holdfast nor the release of another service restarts its pods.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Container, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING

from holdfast.api.errors import ApiError
from holdfast.api.messages import copy_of
from holdfast.api.objects import machine_ports, rollouts, run_states
from holdfast.api.objects.application_labels import holds_variables
from holdfast.api.objects.pods import runtime_options, sysctls
from holdfast.api.objects.replica_settings import STABLE_HOSTNAMES
from holdfast.api.objects.replica_timing import RESTART_TIMING
from holdfast.applications.compiler import CompileFacts
from holdfast.applications.model import descriptions, objects, templates
from holdfast.applications.model.names import CLAIM, WORKLOADS, ObjectName
from holdfast.applications.model.records import RecordedObject, ReleaseRecord
from holdfast.applications.planner.compile_cache import CompileCache, DescribedObjects

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import ApplicationService
    from holdfast.applications.model.descriptions import Description
    from holdfast.applications.model.merge import Tree
    from holdfast.applications.model.observation import ObservedApplication

RecordedObjects = Mapping[ObjectName, RecordedObject]
_Part = tuple[str, bool]
"""A service, and whether these are the objects that decide its pods, or those that lead to them."""

_SOURCES = ("ConfigMap", "Secret")
_HEALTHY = descriptions.DependencyCondition.HEALTHY
_POLICY = (
    *(rollouts.AUTO_ROLLBACK, rollouts.PROGRESS_DEADLINE, rollouts.ROLLBACK_WINDOW),
    STABLE_HOSTNAMES,
)
"""The annotations that a service gets whenever it is deployed, because they restart no pod."""


def facts_of(observed: ObservedApplication, previous: ReleaseRecord | None) -> CompileFacts:
    """Return the facts for a release that changes nothing about how an application is released."""
    trees = {key: each.tree for key, each in previous.objects.items()} if previous else {}
    classes = [
        tree["spec"].get("ingressClassName", "")
        for key, tree in trees.items()
        if key[0] == "Ingress"
    ]
    return CompileFacts(
        observed.namespace,
        has_pool=observed.has_pool,
        replicates=observed.has_pool and observed.is_replicated,
        ingress_class=classes[0] if classes else observed.ingress_class,
        copied_from=observed.copied_from,
        is_confined=observed.policy.is_confined,
        has_machine_ports=observed.has_machine_ports,
        granted_ports=frozenset(map(str, observed.policy.granted_ports)),
        rolls_back=any(
            rollouts.PROGRESS_DEADLINE in objects.annotations_of(tree) for tree in trees.values()
        ),
    ).with_live(observed.own, previous.description.spec if previous else None)


def describe_objects(
    description: Description,
    sources: Sequence[ReleaseRecord],
    facts: CompileFacts,
    cache: CompileCache | None = None,
) -> DescribedObjects:
    """Return a description's objects. Each service's come from the first source that has it."""
    cache = cache or CompileCache()
    compiled = cache.compile(description, facts)
    if compiled.errors:
        return compiled
    result = dict(compiled.objects)
    for source in reversed(sources):
        comparable = _with_plain_words(source.description, description)
        comparable = _with_new_settings(comparable, description)
        comparable = _with_port_modes(comparable, description, source.objects)
        comparable = descriptions.with_salt(comparable, description.values.salt)
        earlier = cache.compile(_with_resolutions(comparable, description), facts).objects
        unchanged = _unchanged_parts(earlier, compiled.objects, source.objects)
        result = {key: each for key, each in result.items() if _part_of(each) not in unchanged}
        for key in _with_sources(source.objects, unchanged):
            result[key] = _with_policy(source.objects[key], compiled.objects, facts.selected)
        for key, each in compiled.objects.items():
            is_shared = not each.service and key[0] != CLAIM and key in source.objects
            if is_shared and earlier.get(key) == each:
                result[key] = source.objects[key]
    # A claim never returns to an earlier size.
    claims = {key: each for key, each in compiled.objects.items() if key[0] == CLAIM}
    warnings = [*compiled.warnings, *_deferred_options(compiled.objects, result)]
    warnings += _deferred_modes(compiled.objects, result)
    return compiled._replace(objects=result | claims, warnings=warnings)


def holds_data(tree: Tree) -> bool:
    """Return whether an object has what no description can bring back, so that it always stays."""
    metadata = tree["metadata"]
    is_variables = holds_variables(metadata["name"], metadata.get("labels", {}))
    return bool(tree["kind"] == CLAIM or (tree["kind"] == "Secret" and is_variables))


def _with_resolutions(earlier: Description, description: Description) -> Description:
    """Return `earlier` with the digests that `description` has found for the same images.

    Learning the digest of a running image is no change, unless that is always pulled.
    """
    resolved = {
        (service.name, service.image): service.resolvedImage
        for service in description.spec.services
        if service.HasField("resolvedImage")
    }
    pulled = {each.name for each in description.spec.services if each.imagePullPolicy == "Always"}
    images = {
        service.name: resolved[service.name, service.image]
        for service in earlier.spec.services
        if (service.name, service.image) in resolved and not service.HasField("resolvedImage")
        if service.name not in pulled
    }
    return descriptions.with_images(earlier, images)


def _with_plain_words(earlier: Description, description: Description) -> Description:
    """Return `earlier` with the commands of `description`, where those only spell out its own.

    Spelling out the words of commands is no change. A migrated service has them all hidden.
    """
    spec, services = copy_of(earlier.spec), {each.name: each for each in description.spec.services}
    for service in (each for each in spec.services if each.name in services):
        try:
            expanded = descriptions.commands_of(earlier, service.name)
        except ApiError:  # It does not compile, so it has changed.
            continue
        hooks = service.lifecycle.postStart.exec, service.lifecycle.preStop.exec
        fields = [service.entrypoint, service.command, service.healthCheck.handler.exec.command]
        fields += (hook.command for hook in hooks)
        wanted = descriptions.command_templates(services[service.name])
        for words, texts, new in zip(fields, expanded, wanted, strict=False):
            if words and new == [*map(templates.literal, texts)]:
                words[:] = new
    return earlier._replace(spec=spec)


def _with_new_settings(earlier: Description, description: Description) -> Description:
    """Return `earlier` with those settings of `description` that do not count as a change.

    These are the limit and the timing of restarts, and what a migration could not know.
    """
    spec, services = copy_of(earlier.spec), {each.name: each for each in description.spec.services}
    unchecked = {each.name for each in spec.services if not each.HasField("healthCheck")}
    for service in (each for each in spec.services if each.name in services):
        new = services[service.name]
        service.ClearField("maxRestarts")
        if new.HasField("maxRestarts") and descriptions.is_lasting(service):
            service.maxRestarts = new.maxRestarts
        if descriptions.is_lasting(service) and service.restart != new.restart:
            service.restart.CopyFrom(new.restart)
        if service.HasField("resolvedImage"):
            continue
        _take_ignored_options(service, new)
        if new.HasField("healthSettings") and service.healthCheck == new.healthCheck:
            service.healthSettings.CopyFrom(new.healthSettings)
        awaited = {each.name for each in new.dependsOn if each.condition == _HEALTHY} & unchecked
        for dependency in (each for each in service.dependsOn if each.name in awaited):
            dependency.condition = _HEALTHY
    return earlier._replace(spec=spec)


def _with_port_modes(
    earlier: Description, description: Description, recorded: RecordedObjects
) -> Description:
    """Return `earlier` with the modes that `description` has for the ports which its pods bind.

    Release 0.5.0 ignored that key, so the file may well have had it all along.
    """
    modes = {
        (service.name, port.hostPort, port.protocol): port.mode
        for service in description.spec.services
        for port in service.ports
        if port.mode
    }
    if not modes:
        return earlier
    spec, balanced = copy_of(earlier.spec), {e.service for e in recorded.values() if _class_of(e)}
    for service in (each for each in spec.services if each.name not in balanced):
        for port in (each for each in service.ports if not (each.mode or each.hostIP)):
            if mode := modes.get((service.name, port.hostPort, port.protocol)):
                port.mode = mode
    return earlier._replace(spec=spec)


def _deferred_modes(compiled: RecordedObjects, result: RecordedObjects) -> Iterator[str]:
    """Yield a warning for each service whose ports are not yet open on every machine."""
    for key in sorted(compiled.keys() - result.keys()):
        if _class_of(compiled[key]) == machine_ports.ALL_MACHINES:
            yield (
                f"services.{compiled[key].service}.ports: they stay on the machines of its pods,"
                " which are not restarted for `mode: ingress`; any other change of the service,"
                " such as a new label, opens them on every machine"
            )


def _class_of(described: RecordedObject) -> str:
    """Return the load balancer class of a Service with published ports, or else ""."""
    tree = described.tree
    return str(tree["spec"].get("loadBalancerClass", "")) if tree["kind"] == "Service" else ""


def _take_ignored_options(migrated: ApplicationService, new: ApplicationService) -> None:
    """Give a migrated service the runtime options that only its new description has.

    Release 0.4.0 ignored these keys, so the file may well have had them all along.
    """
    for field in ("ulimits", "pidsLimit", "containerName"):
        if getattr(new, field) and not getattr(migrated, field):
            migrated.MergeFrom(type(new)(**{field: getattr(new, field)}))
    migrated.pod.nodeAliases[:] = migrated.pod.nodeAliases or new.pod.nodeAliases
    own = migrated.pod.securityContext.sysctls
    if all(each.name in sysctls.SAFE for each in own):
        own.extend(
            each for each in new.pod.securityContext.sysctls if each.name not in sysctls.SAFE
        )


def _deferred_options(compiled: RecordedObjects, result: RecordedObjects) -> Iterator[str]:
    """Yield a warning for each workload that keeps its pods without their runtime options."""
    for key in sorted(key for key in compiled.keys() & result.keys() if key[0] in WORKLOADS):
        wanted, kept = (
            objects.annotations_of(objects.template_of(side[key].tree))
            for side in (compiled, result)
        )
        missing = filter(runtime_options.is_option, wanted.keys() - kept.keys())
        if not all(map(runtime_options.is_fill, missing)):  # Older pods fill their own volumes.
            yield (
                f"services.{compiled[key].service}: its pods are older than the support for its"
                " ulimits, pids_limit, sysctls, domainname or host-gateway, and are not restarted"
                " for that; any other change of the service, such as a new label, applies them"
            )


def _part_of(described: RecordedObject) -> _Part:
    """Published ports go with the pods, which bind them unless they have such a Service."""
    leads_to_pods = described.tree["kind"] in ("Service", "Ingress", "NetworkPolicy")
    return described.service, bool(_class_of(described)) or not leads_to_pods


def _unchanged_parts(
    earlier: RecordedObjects, compiled: RecordedObjects, recorded: RecordedObjects
) -> set[_Part]:
    """Return the parts whose objects, and all that their pods read, are the same in both."""
    differing = {key for key in {*earlier, *compiled} if earlier.get(key) != compiled.get(key)}
    changed = {
        _part_of(side[key]) for side in (earlier, compiled) for key in differing & side.keys()
    }
    for each in compiled.values():
        sources = objects.sources_of(each.tree).keys()
        # The services in one pod change together.
        if _part_of(each) in changed or differing & sources:
            changed |= {
                _part_of(each),
                *(_part_of(compiled[key]) for key in sources if key in compiled),
            }
    # New pods may have other labels and ports.
    changed |= {(service, False) for service, _ in changed}
    parts = {*map(_part_of, compiled.values())} & {*map(_part_of, recorded.values())}
    return {part for part in parts - changed if part[0]}


def _with_sources(recorded: RecordedObjects, parts: Container[_Part]) -> list[ObjectName]:
    """Return the objects of some parts, and the shared ones that they read."""
    own = [key for key, each in recorded.items() if _part_of(each) in parts]
    shared = {key for key, each in recorded.items() if not each.service and key[0] in _SOURCES}
    trees = (recorded[key].tree for key in own) if shared else ()
    return [*own, *sorted(shared & {key for tree in trees for key in objects.sources_of(tree)})]


def _with_policy(
    recorded: RecordedObject, compiled: RecordedObjects, selected: Container[str]
) -> RecordedObject:
    tree = recorded.tree
    new = compiled.get((tree["kind"], tree["metadata"]["name"]))
    if new is None or tree["kind"] != "Deployment":
        return recorded
    keys = (
        run_states.MAX_RESTARTS,
        RESTART_TIMING,
        *(_POLICY if recorded.service in selected else ()),
    )
    annotations = objects.annotations_of(new.tree)
    policy = {key: annotations.get(key) for key in keys}
    return recorded._replace(tree=objects.annotated(tree, policy))


def pod_owners(description: Description, services: Container[str]) -> set[str]:
    """Return some services, and those in whose pods they run."""
    chosen = [each for each in description.spec.services if each.name in services]
    return {name for each in chosen for name in (each.name, descriptions.pod_of(each))}
