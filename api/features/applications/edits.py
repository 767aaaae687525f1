"""Decide what a change of an application's variables or hosts does to its live objects.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import base64
import copy
import json
from collections.abc import Mapping, Sequence
from functools import partial

from holdfast.api import names as name_rules
from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.compose import drafts, hosts, names, one_off, serving, sites
from holdfast.api.features.compose.conversion import RELOAD_ANNOTATION
from holdfast.api.features.gateway import exposure
from holdfast.api.features.releases import changes, objects, records
from holdfast.api.features.releases.changes import LiveTrees
from holdfast.api.features.releases.merge import Tree
from holdfast.api.features.releases.records import ObjectChange, ObjectName
from holdfast.api.objects import configuration
from holdfast.api.objects.labels import LAST_APPLIED

_RELEASE_COMMAND = names.RELEASE_COMMAND_ANNOTATION
_BUILT = (name_rules.STORED_IMAGES, names.BUILT_IMAGE_PREFIX)


def workloads_of(live: LiveTrees) -> list[Tree]:
    """Return an application's Deployments and CronJobs."""
    return [tree for (kind, _), tree in sorted(live.items()) if kind in ("Deployment", "CronJob")]


def find_service(live: LiveTrees, service: str = "") -> Tree:
    """Return the workload of a service or process type, or else the main one. Raises ApiError."""
    everything = [tree for (kind, _), tree in sorted(live.items()) if kind in records.WORKLOADS]
    if service:
        found = [tree for tree in everything if service in _names_of(tree)]
    else:
        lasting = workloads_of(live)
        preferences = (
            [tree for tree in lasting if drafts.http_port(tree)],
            [tree for tree in lasting if _RELEASE_COMMAND in objects.annotations_of(tree)],
            [tree for tree in lasting if tree["kind"] == "Deployment" and _is_built(tree)],
            lasting,
        )
        found = next(filter(None, preferences), [])
    if len({_code_of(tree) for tree in found}) == 1:
        return found[0]
    listed = ", ".join(tree["metadata"]["name"] for tree in everything)
    if not listed:
        raise ApiError(Reason.NOT_FOUND, "the application has no service: deploy it again")
    problem = f'there is no service "{service}"' if service else "there is no single main service"
    raise ApiError(Reason.BAD_REQUEST, f"{problem}: name one of {listed}")


def code_services(live: LiveTrees, services: Sequence[str] = ()) -> list[Tree]:
    """Return the named services, or else all that run the main one's code. Raises ApiError."""
    if services:
        return [find_service(live, service) for service in dict.fromkeys(services)]
    code = _code_of(find_service(live))
    return [tree for tree in workloads_of(live) if _code_of(tree) == code]


def variables_of(live: LiveTrees, workload: Tree) -> dict[str, bytes]:
    """Return the variables that a service has in its Secret or its template."""
    data = live.get(("Secret", _secret_of(workload)), {}).get("data", {})
    inline = one_off.main_container(workload).get("env", ())
    return {name: base64.b64decode(value) for name, value in data.items()} | {
        entry["name"]: entry.get("value", "").encode()
        for entry in inline
        if "valueFrom" not in entry
    }


def change_variables(
    live: LiveTrees, values: Mapping[str, bytes | None], services: Sequence[str] = ()
) -> list[ObjectChange]:
    """Return the changes that set variables, and remove those whose value is None.

    Raises ApiError, which never quotes a value.
    """
    targets = code_services(live, services)
    if services and names.MANAGED_BY in targets[0]["metadata"]["labels"]:
        raise ApiError(
            Reason.BAD_REQUEST, "all processes of a site share their variables: omit --service"
        )
    for name, value in values.items():
        if name_rules.env(name) or name_rules.config_key(name):
            raise ApiError(
                Reason.BAD_REQUEST, "a variable's name may have only letters, digits, _, - and ."
            )
        if value is None and all(name not in variables_of(live, tree) for tree in targets):
            raise ApiError(Reason.NOT_FOUND, f"the variable {name} is not set")
    result: dict[ObjectName, ObjectChange] = {}
    for workload in targets:
        if workload["kind"] == "Job":
            message = f"{workload['metadata']['name']} runs to completion: change its file instead"
            raise ApiError(Reason.BAD_REQUEST, message)
        secret = _change_secret(live, workload, values)
        reading = changes.edit_of(workload, partial(_read_secret, values))
        result |= {secret.key: secret, reading.key: reading}
    return [*result.values()]


def add_host(
    live: LiveTrees, host: str, service: str = "", *, redirects: bool
) -> list[ObjectChange]:
    """Return the changes that serve a host, or redirect it to the main one. Raises ApiError."""
    if not exposure.is_host(host):
        raise ApiError(Reason.BAD_REQUEST, f'"{host}" is not a lowercase DNS name')
    name = find_service(live, service)["metadata"]["name"]
    ingress, others = (
        live.get(("Ingress", name)),
        live.get(("Ingress", names.redirects_ingress(name))),
    )
    if ingress is None or not hosts.hosts_of(ingress):
        message = f"{name} has no host yet: give it one under x-holdfast.hosts, and deploy it"
        raise ApiError(Reason.BAD_REQUEST, message)
    if host in hosts.hosts_of(others if redirects else ingress):
        return []
    if host in all_hosts(live):
        raise ApiError(
            Reason.ALREADY_EXISTS, f"the application already has {host}: remove it first"
        )
    if (edited := others if redirects else ingress) is not None:
        return [changes.edit_of(edited, lambda tree: hosts.add_host(tree, host))]
    new = hosts.redirecting(ingress, sites.main_host(name, live), [host])
    return [_creation(new, new)]


def remove_host(live: LiveTrees, host: str) -> list[ObjectChange]:
    """Return the changes that end the service of a host. Raises ApiError."""
    result = []
    for (kind, name), ingress in live.items():
        if kind != "Ingress" or host not in (served := hosts.hosts_of(ingress)):
            continue
        if remaining := [each for each in served if each != host]:
            result.append(changes.edit_of(ingress, lambda tree: hosts.remove_host(tree, host)))
            result += _move_main_host(live, name, host, remaining[0])
        elif hosts.REDIRECT_ANNOTATION in objects.annotations_of(ingress):
            result.append(changes.removal_of(ingress))
        else:
            message = f"{host} is the only host of ingress/{name}: add another one first"
            raise ApiError(Reason.BAD_REQUEST, message)
    if not result:
        raise ApiError(Reason.NOT_FOUND, f"the application has no host {host}")
    return result


def all_hosts(live: LiveTrees) -> dict[str, str]:
    """Return each host with the URL to which it redirects, or with "" if it is served."""
    return {
        host: objects.annotations_of(tree).get(hosts.REDIRECT_ANNOTATION, "").partition("$")[0]
        for (kind, _), tree in sorted(live.items())
        if kind == "Ingress"
        for host in hosts.hosts_of(tree)
    }


def _move_main_host(live: LiveTrees, name: str, old: str, new: str) -> list[ObjectChange]:
    """Let the readiness check and the redirects use another host."""
    result = []
    workload, redirects = (
        live.get(("Deployment", name)),
        live.get(("Ingress", names.redirects_ingress(name))),
    )
    if workload is not None and serving.probed_host(workload) == old:
        result.append(changes.edit_of(workload, lambda tree: serving.set_probed_host(tree, new)))
    if redirects is not None:
        url = objects.annotations_of(redirects).get(hosts.REDIRECT_ANNOTATION, "")
        after = objects.annotated(
            redirects, {hosts.REDIRECT_ANNOTATION: url.replace(f"//{old}$", f"//{new}$")}
        )
        result.append(
            ObjectChange("Ingress", names.redirects_ingress(name), redirects, after, redirects)
        )
    return result


def _names_of(workload: Tree) -> set[str]:
    metadata = workload["metadata"]
    process = objects.annotations_of(objects.template_of(workload)).get(
        names.PROCESS_ANNOTATION, ""
    )
    return {metadata["name"], metadata["labels"].get(names.SERVICE_LABEL, ""), process}


def _is_built(workload: Tree) -> bool:
    return bool(one_off.main_container(workload)["image"].startswith(_BUILT))


def _code_of(workload: Tree) -> str:
    """Return what services with the same code share. A build's tag comes from its contents."""
    labels, image = workload["metadata"]["labels"], one_off.main_container(workload)["image"]
    if names.MANAGED_BY in labels:
        return "site"
    is_own_build = image.startswith((names.PUSHED_IMAGE_PREFIX, names.BUILT_IMAGE_PREFIX))
    return str(image.rpartition(":")[2] if is_own_build else image)


def _secret_of(workload: Tree) -> str:
    metadata = workload["metadata"]
    is_site = names.MANAGED_BY in metadata["labels"]
    return names.variables_secret(
        metadata["labels"][names.SITE_LABEL] if is_site else metadata["name"]
    )


def _creation(tree: Tree, described: Tree) -> ObjectChange:
    """Return the creation of an object, of which the next release finds `described` described."""
    after = objects.annotated(objects.normalized(tree), {LAST_APPLIED: json.dumps(described)})
    return ObjectChange(tree["kind"], tree["metadata"]["name"], None, after, None)


def _change_secret(
    live: LiveTrees, workload: Tree, values: Mapping[str, bytes | None]
) -> ObjectChange:
    def assign(assigned: Mapping[str, bytes | None], secret: Tree) -> None:
        data = secret.pop("data", {})
        data |= {
            k: None if v is None else base64.b64encode(v).decode() for k, v in assigned.items()
        }
        if data := {name: value for name, value in data.items() if value is not None}:
            secret["data"] = data

    name = _secret_of(workload)
    if (existing := live.get(("Secret", name))) is not None:
        return changes.edit_of(existing, partial(assign, values))
    metadata = {"name": name, "labels": workload["metadata"]["labels"]}
    new: Tree = {"apiVersion": "v1", "kind": "Secret", "metadata": metadata}
    # A Compose file's variables may still be in the template. The new values override them.
    described, previous = copy.deepcopy(new), variables_of(live, workload)
    if names.MANAGED_BY not in metadata["labels"]:
        assign({key: previous[key] for key in values if key in previous}, described)
    assign(values, new)
    return _creation(new, described)


def _read_secret(values: Mapping[str, bytes | None], workload: Tree) -> None:
    """Make a workload read its Secret, and drop its own entries that would override the values."""
    container, secret = one_off.main_container(workload), _secret_of(workload)
    if ("Secret", secret) not in objects.sources_of(workload):
        container.setdefault("envFrom", []).append({"secretRef": {"name": secret}})
    if inline := [entry for entry in container.pop("env", ()) if entry["name"] not in values]:
        container["env"] = inline
    annotations = objects.annotations_of(workload)
    if workload["kind"] == "Deployment" and configuration.ROLL_ON_CHANGE not in annotations:
        workload |= objects.annotated(workload, {RELOAD_ANNOTATION: "true"})
