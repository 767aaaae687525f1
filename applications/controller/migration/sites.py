"""Read the description of a site from its objects.

Holdfast 0.4.0 took a site's settings from its live objects, and every other difference from what
those settings make was an edit. The same holds here: the recorded objects are the compiled ones,
as 0.4.0 would have made them.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import copy
import itertools
import json
import re
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING

from holdfast.api.applications.v1 import applications_pb2 as api
from holdfast.api.apps.v1.apps_pb2 import Deployment
from holdfast.api.objects import application_helpers
from holdfast.api.objects.application_labels import SITE_GRACE_S
from holdfast.api.objects.first_request import FIRST_REQUEST
from holdfast.api.objects.labels import ARCHITECTURE_LABEL
from holdfast.api.objects.pods import runtime_options
from holdfast.api.values.names import STORED_IMAGES
from holdfast.applications.compose.processes import TemplateWriter
from holdfast.applications.compose.procfiles import RELEASE
from holdfast.applications.controller.migration import manifests, services
from holdfast.applications.controller.migration.stored_plans import DAMAGE
from holdfast.applications.model import layouts, names, objects, templates, validation
from holdfast.applications.model.descriptions import WEB, Description
from holdfast.applications.model.records import ReleaseRecord

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.applications.controller.migration.manifests import ReleasedObjects
    from holdfast.applications.model.merge import Tree

UNKNOWN_IMAGE = "unknown"
"""The image of a site of which only data is left. Its next deploy names one."""
_PARTS_MAX = 7
"""The most words in a claim's name among which the path of its volume is searched."""
_OLD_MARKS = (manifests.PROCFILE, manifests.BACKUP, manifests.BUILT_AS)

_Commands = Mapping[str, Sequence[str]]


def reconstruct(state: ReleasedObjects) -> ReleaseRecord:
    """Return the description and the described objects of a site. Raises one of `DAMAGE`."""
    web = state.edited(Deployment, state.name)
    commands = {} if web is None else _commands_of(web)
    description = _describe(state, web, commands)
    # The pod templates of 0.4.0 spell out the words that are now in a Secret.
    plain = Description(copy.deepcopy(description.spec), description.values, description.overrides)
    for service in plain.spec.services:
        service.command[:] = map(templates.literal, commands.get(service.process, ()))
    recorded = state.compile(plain)
    for key, each in recorded.items():
        if key[0] == "Ingress":
            recorded[key] = services.as_written(each)
        elif key[0] == "Deployment" and key in state.live:
            recorded[key] = each._replace(tree=_as_written(each.tree, state.live[key]))
    return ReleaseRecord(description, recorded)


def _describe(state: ReleasedObjects, web: Deployment | None, commands: _Commands) -> Description:
    spec = api.ApplicationSpec(name=state.name, layout=layouts.SITE)
    description = Description(spec, api.ApplicationValues(), api.ApplicationOverrides())
    main = spec.services.add(name=state.name, process=WEB, image=UNKNOWN_IMAGE)
    main.pod.terminationGracePeriodSeconds = SITE_GRACE_S
    if web is None:
        paths = [_path_of(state.name, name) for kind, name in state.live if kind == names.CLAIM]
    else:
        paths = _read_program(main, web)
    for path in dict.fromkeys(filter(None, paths)):
        main.mounts.add(
            path=path, volume=spec.volumes.add(name=names.shared_volume(spec.name, path)).name
        )
    for process in sorted(commands.keys() - {WEB, RELEASE}):
        worker = spec.services.add()
        worker.CopyFrom(main)
        worker.name, worker.process = names.object_name(spec.name, process), process
        deployment = state.edited(Deployment, worker.name)
        worker.replicas = 0 if deployment is None else deployment.spec.replicas
    for service in spec.services:
        writer = TemplateWriter(services.values_of(description, service.name))
        service.command.extend(writer.words(commands.get(service.process, ())))
        if service.process == WEB:
            service.releaseCommand.extend(writer.words(commands.get(RELEASE, ())))
    secret = names.variables_secret(state.name)
    actual = manifests.data_of(state.live.get(("Secret", secret)))
    services.read_variables(description, state.name, state.described_data(secret), actual)
    if web is not None:
        _read_web(state, description, web)
    validation.default_spec(spec)
    return description


def _read_program(service: api.ApplicationService, web: Deployment) -> list[str]:
    """Fill in what all processes of a site share, and return the paths of its volumes."""
    pod, container = web.spec.template.spec, _container_of(web)
    service.image = container.image
    has_fixed_tag = re.search(r":(?!latest$)[^:/]+$", container.image)
    service.imagePullPolicy = "IfNotPresent" if has_fixed_tag else "Always"
    if container.image.startswith(f"{STORED_IMAGES}{service.name}:"):
        service.build.code = "."
        if architecture := pod.nodeSelector.get(ARCHITECTURE_LABEL):
            service.build.architecture = architecture
    services.read_update(service.update, web.metadata.annotations)
    service.update.ClearField("rollback")
    service.update.ClearField("monitorSeconds")  # No flag sets it, so it is an edit.
    claims = {each.name: each.volumeSource.persistentVolumeClaim.claimName for each in pod.volumes}
    return [
        mount.mountPath
        for mount in container.volumeMounts
        if claims.get(mount.name) == names.shared_volume(service.name, mount.mountPath)
    ]


def _read_web(state: ReleasedObjects, description: Description, web: Deployment) -> None:
    service, is_copy = description.spec.services[0], bool(state.copied_from)
    if web.spec.replicas != 1:
        service.replicas = web.spec.replicas
    if manifests.BACKUP in web.metadata.annotations and service.releaseCommand:
        service.backup = True
    if is_copy or services.hosts_of(state.live, state.name)[0]:
        template, container = web.spec.template, _container_of(web)
        services.read_http(service.http, template, container, state.live, is_copy=is_copy)
    if is_copy:
        services.read_host_overrides(description, service, state.live, is_copy=True)


def _container_of(deployment: Deployment) -> core.Container:
    containers = deployment.spec.template.spec.containers
    return next((c for c in containers if c.name == deployment.metadata.name), containers[0])


def _commands_of(web: Deployment) -> _Commands:
    try:
        recorded = json.loads(web.metadata.annotations.get(manifests.PROCFILE, "{}"))
        return {name: [*map(str, words)] for name, words in recorded.items()}
    except DAMAGE:
        return {}


def _path_of(site: str, claim: str) -> str:
    """Return the path for which a site has a claim of this name, or "" if that is not clear."""
    *words, last = parts = claim.removeprefix(f"{site}-").split("-")
    if not re.fullmatch("[0-9a-f]{10}", last):
        candidates = ["/" + "/".join(parts)]
    elif 0 < len(words) <= _PARTS_MAX:  # The digest says which characters were replaced.
        candidates = [
            "/" + "".join(map(str.__add__, words, (*separators, "")))
            for separators in itertools.product("/-_.", repeat=len(words) - 1)
        ]
    else:
        candidates = []
    return next((path for path in candidates if names.shared_volume(site, path) == claim), "")


def _add_helpers(spec: Tree, running: Tree) -> None:
    """Give a pod the init containers that fill the volumes of a running one, and their tools."""
    is_helper = application_helpers.is_container
    if helpers := [each for each in running.get("initContainers", ()) if is_helper(each["name"])]:
        spec["initContainers"] = copy.deepcopy(helpers)
        mounted = {mount["name"] for each in helpers for mount in each.get("volumeMounts", ())}
        spec["volumes"] += (
            copy.deepcopy(each)
            for each in running["volumes"]
            if each["name"] in mounted and "emptyDir" in each
        )


def _as_written(compiled: Tree, live: Tree) -> Tree:
    """Return a compiled Deployment as an earlier Holdfast wrote it.

    What has changed since thereby counts as no edit, and arrives with the next new pods.
    """
    marks = (*_OLD_MARKS, names.RELEASE_COMMAND_ANNOTATION)
    tree = objects.annotated(
        copy.deepcopy(compiled), {key: objects.annotations_of(live).get(key) for key in marks}
    )
    template, running = objects.template_of(tree), objects.template_of(live)
    container, annotations = template["spec"]["containers"][0], template["metadata"]["annotations"]
    if annotations.pop(runtime_options.FILL_VOLUMES + container["name"], None):
        _add_helpers(template["spec"], running["spec"])
    if annotations[names.PROCESS_ANNOTATION] != WEB:
        return tree
    tree["spec"]["strategy"] = {"type": "RollingUpdate", "rollingUpdate": {"maxUnavailable": 0}}
    if "podAffinity" not in running["spec"].get("affinity", {}):
        template["spec"].pop("affinity", None)
    if names.PROCESS_ANNOTATION not in objects.annotations_of(running):  # It is older than 0.4.0.
        container.pop("env", None)
        container.get("readinessProbe", {}).get("httpGet", {}).pop("httpHeaders", None)
        for key in (FIRST_REQUEST, names.PROCESS_ANNOTATION):
            annotations.pop(key, None)
    return objects.normalized(tree)
