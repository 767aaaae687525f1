"""Describe a site, which is the application of one image, and draft its releases.

A site is converted as a Compose project with a service for each process type. It has no file: its
description is the settings that its live objects show, with the flags of `deploy` on top. The
difference between those two is all that a release changes (I20).

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import base64
import copy
import re
import shlex
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, fields, replace
from functools import partial
from typing import Any

from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.compose import (
    containers,
    conversion,
    copies,
    drafts,
    hosts,
    names,
    one_off,
    placement,
    procfiles,
    projects,
    serving,
)
from holdfast.api.features.compose.context import (
    ComposeConversion,
    ConvertOptions,
    ServiceBuild,
    SiteLayout,
    Tree,
    compact,
)
from holdfast.api.features.compose.drafts import DraftOptions
from holdfast.api.features.compose.extension import ISSUER as ISSUER
from holdfast.api.features.compose.extension import NO_ISSUER as NO_ISSUER
from holdfast.api.features.compose.loader import BoundFile
from holdfast.api.features.compose.procfiles import RELEASE, WEB
from holdfast.api.features.compose.projects import ComposeProject
from holdfast.api.features.compose.schema import EXTENSION
from holdfast.api.features.releases import changes, objects
from holdfast.api.features.releases.changes import DescribedObject, LiveTrees
from holdfast.api.features.releases.planner import ReleaseDraft
from holdfast.api.features.releases.records import CLAIM, WORKLOADS, ObjectName
from holdfast.api.names import STORED_IMAGES
from holdfast.api.objects.first_request import FIRST_REQUEST
from holdfast.api.objects.labels import LAST_APPLIED


@dataclass(frozen=True, kw_only=True)
class Site:
    """What to deploy. None stands for a flag that was not given."""

    name: str
    namespace: str
    image: str
    host: str | None
    issuer: str | None
    port: int | None
    health_path: str | None
    replicas: int | None
    variables: Mapping[str, bytes] | None
    ingress_class: str = ""
    architecture: str = ""
    """The only one for which the image was built, if that is known."""
    more_hosts: Sequence[str] = ()
    redirects: Sequence[str] = ()
    """Hosts that redirect to the site, in addition to those that already do."""
    volumes: Sequence[str] = ()
    """Paths that get a volume, in addition to those that already have one."""
    shared_volumes: Sequence[str] = ()
    """Those of `volumes` that several nodes may use at once, if they are new."""
    processes: Mapping[str, Sequence[str]] | None = None
    """The command of each process type in the Procfile, if a folder is deployed."""
    build: ServiceBuild | None = None
    """The build of `image`, if it has just been built."""
    worker_replicas: Mapping[str, int] = field(default_factory=dict)
    """The number of pods of each process type other than web. A new type has none, as on Heroku."""
    prefers_previous_node: bool | None = None
    """By default, a site with one pod does."""
    backup: bool | None = None
    """Whether the namespace is backed up before each release command."""

    @property
    def secret(self) -> str:
        """The name of the Secret with the variables."""
        return names.variables_secret(self.name)


class _NoFiles:
    """The `ProjectFiles` of a site, which mounts none."""

    def is_file(self, path: str) -> bool:  # noqa: ARG002
        return False

    def read(self, path: str) -> bytes:
        raise ApiError(Reason.NOT_FOUND, f"{path} does not exist")

    def snapshot(self, path: str) -> dict[str, BoundFile] | None:  # noqa: ARG002
        return {}


def manifests(site: Site) -> list[Tree]:
    """Return the Secret, if there are variables, and then the other objects of a new site."""
    converted = _convert(site, ConvertOptions(site.namespace), {})
    return [converted.objects[key] for key in _in_order(converted)]


def stored_variables(site: Site, live: LiveTrees) -> dict[str, bytes]:
    """Return the variables that a site has."""
    data = live.get(("Secret", site.secret), {}).get("data", {})
    return {name: base64.b64decode(value) for name, value in data.items()}


def main_host(name: str, live: LiveTrees) -> str:
    """Return the host of a workload's Ingress that its pods are checked with, or else the first."""
    served, workload = hosts.hosts_of(live.get(("Ingress", name))), live.get(("Deployment", name))
    probed = serving.probed_host(workload) if workload else ""
    return probed if probed in served else next(iter(served), "")


def draft(
    requested: Site, target: ConvertOptions, live: LiveTrees, options: DraftOptions
) -> ReleaseDraft:
    """Return the release of a site. Raises ApiError. A new site needs a host."""
    if copies.original_of(live):  # Its pods are still checked with the original's host.
        deployment = live.get(("Deployment", requested.name))
        host = (deployment and serving.probed_host(deployment)) or requested.host or "localhost"
        requested = replace(requested, host=host, more_hosts=(), redirects=())
        live = {key: tree for key, tree in live.items() if key[0] != "Ingress"}
    target = drafts.with_live_settings(target, live)
    previous = _previous(requested, live)
    site = _next(requested, previous, live)
    if requested.backup and RELEASE not in (site.processes or ()):
        raise ApiError(Reason.BAD_REQUEST, "--backup needs a line release in the Procfile")
    converted = _convert(site, target, live)
    wanted = dict(converted.objects)
    stored = replace(previous, variables=None)
    bases = _convert(stored, replace(target, start_s=0.0), live).objects
    web = "Deployment", site.name
    if web in live and not _process_of(live[web]):
        # It was made before releases, and stays as it is until its pods are replaced anyway.
        bases[web], old_style = _old_style(bases[web]), _old_style(wanted[web])
        is_same = objects.template_of(old_style) == objects.template_of(bases[web])
        if is_same and not _changes_variables(site, wanted, live):
            wanted[web] = old_style
    described = []
    for key in _in_order(converted):
        each = DescribedObject(wanted[key], bases.get(key, wanted[key]), stated=("args",))
        if key[0] in ("Secret", CLAIM):
            each = DescribedObject(each.manifest)
        elif key == ("Ingress", site.name):
            each = each._replace(base=each.manifest, edit=partial(_edit_ingress, requested))
        elif key[0] in WORKLOADS and site.variables is not None:
            each = each._replace(forced=("image", "envFrom"))
        described.append(each)
    removed = [key for key in bases if key[0] == "Deployment" and key not in wanted and key in live]
    release = drafts.draft(converted, described, removed, live, options)
    return release._replace(
        warnings=[*_warnings(requested, site, converted, live), *release.warnings]
    )


def _in_order(converted: ComposeConversion) -> list[ObjectName]:
    """Return a site's objects in the order in which `deploy` prints them."""
    order = ("Secret", CLAIM, "Deployment", "Service", "Ingress")
    return sorted(converted.objects, key=lambda key: order.index(key[0]))


def _previous(requested: Site, live: LiveTrees) -> Site:
    """Return the settings that the live objects show. Those that they do not are the requested."""
    name, found = requested.name, dict[str, Any]()
    if ingress := live.get(("Ingress", name)):
        found = {
            "host": main_host(name, live) or requested.host,
            "issuer": hosts.issuer_of(ingress),
        }
        # A class that the server has filled in stays out of the manifest.
        is_applied = '"ingressClassName"' in objects.annotations_of(ingress).get(LAST_APPLIED, "")
        found["ingress_class"] = ingress["spec"].get("ingressClassName", "") if is_applied else ""
        found["redirects"] = hosts.hosts_of(live.get(("Ingress", names.redirects_ingress(name))))
    if deployment := live.get(("Deployment", name)):
        found |= _workload_settings(requested, deployment, live)
    return replace(requested, more_hosts=(), **found)


def _workload_settings(requested: Site, deployment: Tree, live: LiveTrees) -> dict[str, Any]:
    name, container = requested.name, one_off.main_container(deployment)
    pod = objects.template_of(deployment)["spec"]
    is_own_build = container["image"].startswith(f"{STORED_IMAGES}{name}:")
    recorded = objects.annotations_of(deployment).get(names.PROCFILE_ANNOTATION, "")
    processes = procfiles.decode(recorded)
    workers = {
        process: tree
        for process in processes.keys() - {WEB, RELEASE}
        if (tree := live.get(("Deployment", _service(name, process))))
    }
    claims = objects.claims_of(deployment)
    paths = [mount["mountPath"] for mount in container.get("volumeMounts", ())]
    own_affinity = placement.beside_previous_release({names.SITE_LABEL: name})["podAffinity"]
    first_port = next((port["containerPort"] for port in container.get("ports", ())), None)
    return {
        "image": container["image"],
        "port": drafts.http_port(deployment) or first_port,
        "health_path": container.get("readinessProbe", {}).get("httpGet", {}).get("path", ""),
        "replicas": deployment["spec"]["replicas"],
        "architecture": is_own_build
        * pod.get("nodeSelector", {}).get(containers.ARCHITECTURE_LABEL, ""),
        "volumes": [path for path in paths if _claim(name, path) in claims],
        "processes": processes,
        "backup": names.BACKUP_ANNOTATION in objects.annotations_of(deployment),
        "worker_replicas": {process: tree["spec"]["replicas"] for process, tree in workers.items()},
        "prefers_previous_node": pod.get("affinity", {}).get("podAffinity") == own_affinity,
        "build": None,
    }


def _next(requested: Site, previous: Site, live: LiveTrees) -> Site:
    """Return the requested settings, with the previous ones for those that were omitted."""
    omitted = [each.name for each in fields(Site) if getattr(requested, each.name) is None]
    site = replace(
        requested,
        **{name: getattr(previous, name) for name in omitted if name != "build"},
        worker_replicas=previous.worker_replicas,
        ingress_class=previous.ingress_class,
        redirects=[*dict.fromkeys((*previous.redirects, *requested.redirects))],
        volumes=[*dict.fromkeys((*previous.volumes, *requested.volumes))],
    )
    if ingress := live.get(("Ingress", site.name)):
        _edit_ingress(requested, ingress := copy.deepcopy(ingress))
        served = hosts.hosts_of(ingress)
        host = previous.host if previous.host in served else next(iter(served), site.host)
        site = replace(site, host=host, more_hosts=[each for each in served if each != host])
    if site.image == previous.image:
        site = replace(site, architecture=site.architecture or previous.architecture)
    if site.replicas != previous.replicas or (
        site.image != previous.image and (site.replicas or 0) > 1
    ):
        site = replace(site, prefers_previous_node=site.replicas == 1)
    return site


def _edit_ingress(requested: Site, ingress: Tree) -> None:
    """Add the requested hosts. A new one replaces a single host, but joins several."""
    if requested.issuer is not None:
        hosts.set_issuer(ingress, requested.issuer or ISSUER)
    given, served = (
        [*filter(None, (requested.host, *requested.more_hosts))],
        hosts.hosts_of(ingress),
    )
    missing = [host for host in given if host not in served]
    if missing and len(served) == 1 and served[0] not in given:
        hosts.rename_host(ingress, served[0], missing.pop(0))
    if ingress["spec"].get("rules"):
        for host in missing:
            hosts.add_host(ingress, host, is_first=len(given) == 1)


def _convert(site: Site, target: ConvertOptions, live: LiveTrees) -> ComposeConversion:
    variables = stored_variables(site, live) if site.variables is None else site.variables
    own_port = serving.parse_port(variables.get("PORT", b"").decode(errors="replace"))
    port = site.port or own_port or (site.build and site.build.port) or serving.DEFAULT_PORT
    is_single = site.replicas in (None, 1)
    prefers = is_single if site.prefers_previous_node is None else site.prefers_previous_node
    layout = SiteLayout(site.variables, "PORT" in variables, site.ingress_class, prefers)
    project = _project(site, port)
    builds = dict.fromkeys(project.services, site.build) if site.build else {}
    options = replace(target, site=layout, rolls_back=True, builds=builds)
    converted = conversion.convert(project, sorted(project.services), options, _NoFiles())
    for process in {WEB, *(site.processes or ())} - {RELEASE}:
        template = objects.template_of(
            converted.objects["Deployment", _service(site.name, process)]
        )
        template["metadata"].setdefault("annotations", {})[names.PROCESS_ANNOTATION] = process
    annotations = converted.objects["Deployment", site.name]["metadata"]["annotations"]
    if site.backup:
        annotations[names.BACKUP_ANNOTATION] = "true"
    if site.processes:
        annotations[names.PROCFILE_ANNOTATION] = procfiles.encode(site.processes)
    return converted


def _project(site: Site, port: int) -> ComposeProject:
    processes = {WEB: (), **(site.processes or {})}
    release = processes.pop(RELEASE, ())
    has_fixed_tag = re.search(r":(?!latest$)[^:/]+$", site.image)
    shared = {
        "image": site.image,
        "pull_policy": "missing" if has_fixed_tag else "always",
        "platform": site.architecture and f"linux/{site.architecture}",
        "restart": "always",
        "stop_grace_period": "30s",
        "volumes": [{"type": "volume", "source": path, "target": path} for path in site.volumes],
    }
    services = {
        _service(site.name, process): compact(
            {**shared, "command": list(command), "scale": site.worker_replicas.get(process, 0)}
        )
        for process, command in processes.items()
    }
    settings = {
        "hosts": [site.host, *site.more_hosts],
        "redirects": site.redirects,
        "port": port,
        "issuer": site.issuer,
        "health_path": site.health_path,
        "release": shlex.join(release),
        "backup": bool(site.backup and release),
    }
    replicas = 1 if site.replicas is None else site.replicas
    services[site.name] |= {"scale": replicas, EXTENSION: compact(settings)}
    volumes = {
        path: {"name": _claim(site.name, path), EXTENSION: {"shared": path in site.shared_volumes}}
        for path in site.volumes
    }
    model = projects.normalize({"services": services, "volumes": volumes}, site.name)
    return ComposeProject(site.name, "/", "the site", model, {}, frozenset())


def _service(site: str, process: str) -> str:
    return site if process == WEB else names.object_name(site, process)


def _claim(site: str, path: str) -> str:
    """Return the claim for a path. Paths that would get the same name get a digest."""
    parts = path.strip("/").split("/")
    is_plain = all(re.fullmatch("[a-z0-9]+", part) for part in parts)
    return names.object_name(site, *parts, *(() if is_plain else (names.digest(path),)))


def _process_of(tree: Tree) -> str:
    return objects.annotations_of(objects.template_of(tree)).get(names.PROCESS_ANNOTATION, "")


def _old_style(deployment: Tree) -> Tree:
    """Return a site's Deployment without what `deploy` did not write before it made releases."""
    deployment = copy.deepcopy(deployment)
    container = one_off.main_container(deployment)
    container.pop("env", None)
    container["readinessProbe"].get("httpGet", {}).pop("httpHeaders", None)
    for key in (FIRST_REQUEST, names.PROCESS_ANNOTATION):
        objects.template_of(deployment)["metadata"]["annotations"].pop(key, None)
    return deployment


def _changes_variables(site: Site, wanted: Mapping[ObjectName, Tree], live: LiveTrees) -> bool:
    key = "Secret", site.secret
    return key in wanted and changes.is_material(
        changes.update_of(DescribedObject(wanted[key]), live.get(key)).change
    )


def _warnings(
    requested: Site, site: Site, converted: ComposeConversion, live: LiveTrees
) -> list[str]:
    warnings = [text.partition(": ")[2] for text in converted.warnings]
    if site.replicas == 0:
        warnings.append("the site is scaled to 0 pods: give --replicas to start it")
    warnings += (
        f"the new process type {process} has no pods. If it is to run all the time: holdfast"
        f" scale deployment/{_service(site.name, process)} --replicas=1 -n {site.namespace}"
        for process in sorted({*(site.processes or ())} - {WEB, RELEASE, *site.worker_replicas})
    )
    served, given = (
        hosts.hosts_of(live.get(("Ingress", site.name))),
        {requested.host, *requested.more_hosts},
    )
    if len(served) > 1 and requested.host and given - {*served} and {*served} - given:
        command = f"holdfast app host remove HOST -a {site.name} -n {site.namespace}"
        warnings.append(f"the site keeps its other hosts. To remove one: {command}")
    port = drafts.http_port(converted.objects["Deployment", site.name])
    exposed = site.build and site.build.port
    if requested.port is None and exposed not in (None, port):
        warnings.append(f"the image exposes port {exposed}, but the site uses {port}: see --port")
    elif site.port is None and not exposed and port == serving.DEFAULT_PORT:
        warnings.append(
            f"nothing names the port, so the program must listen on PORT, which is {port}"
        )
    return warnings
