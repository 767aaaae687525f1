"""What `holdfast deploy` changes in an object that exists (I20).

The flags edit a copy of the live object, so every other value stays. The manifest is that copy,
reduced to the fields that `deploy` generates or that were last applied. If it had other fields,
they would count as applied, and the next apply of the user's own file would delete them.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import copy
import json
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from holdfast.api import codec, names
from holdfast.api.features.gateway.gateway import ISSUER_ANNOTATION
from holdfast.api.messages import copy_of
from holdfast.api.objects.labels import LAST_APPLIED
from holdfast.api.objects.skeletons import Tree
from holdfast.api.patches.schema import PatchSchema, schema_of
from holdfast.cli.features.images import site as sites
from holdfast.cli.features.images.site import Site, _beside_previous_release
from holdfast.cli.input.last_applied import _last_applied_config, user_fields

if TYPE_CHECKING:
    from holdfast.cli.input.manifests import ObjectManifest

_ARCHITECTURE = "kubernetes.io/arch"
_PROBE_HANDLERS = ("exec", "grpc", "httpGet", "tcpSocket")


def rebase(site: Site, generated: ObjectManifest, current: Any) -> tuple[ObjectManifest, Any]:
    """Return the manifest for the live object `current`, and the object to compute its patch from.

    `site` has its omitted settings filled in. The returned object's last applied configuration has
    the live values, so that a flag also replaces a port or a probe that an edit or an undo has set.
    """
    live = user_fields(codec.to_json(current, generated.kind))
    wanted, applied = copy.deepcopy(live), _last_applied_config(current)
    if live["kind"] == "Deployment":
        _edit_deployment(wanted["spec"], site, generated.tree["spec"], applied)
    elif live["kind"] == "Ingress":
        _edit_ingress(wanted, site, generated.tree["spec"])
    masks, schema = [applied, generated.tree], schema_of(generated.kind.message)
    before, after = _reduce(live, wanted, masks, schema), _reduce(wanted, live, masks, schema)
    if live["kind"] == "Secret":
        before.setdefault("data", {})
        after["data"] = generated.tree["data"]
    base = copy_of(current)
    base.metadata.annotations[LAST_APPLIED] = json.dumps(before)
    return replace(generated, message=codec.decode_object(after)[1], tree=after), base


def _reduce(value: Any, other: Any, masks: list[Any], schema: PatchSchema) -> Any:
    """Return the parts of `value` that one of `masks` has, or that differ from `other`.

    A part that apply does not merge stays whole.
    """
    masks = [mask for mask in masks if isinstance(mask, type(value))]
    is_map = schema.null_entry is not None
    if isinstance(value, dict) and (masks or is_map) and not (schema.replaces or schema.retains):
        other = other or {}
        return {
            key: _reduce(part, other.get(key), [mask.get(key) for mask in masks], schema.of(key))
            for key, part in value.items()
            if part != other.get(key) or any(key in mask for mask in masks)
        }
    if not (isinstance(value, list) and schema.merges and schema.key):
        return value
    if len({item.get(schema.key) for item in value}) < len(value):
        return value  # Apply replaces a list with duplicate keys.
    kept = []
    for item in value:
        twin, *named = (
            _find(items, schema.key, item.get(schema.key)) for items in (other or [], *masks)
        )
        if item != twin or any(named):
            kept.append(_reduce(item, twin, named, schema))
    return kept


def _find(items: list[Tree], key: str, value: object) -> Tree | None:
    return next((item for item in items if item.get(key) == value), None)


def _edit_deployment(spec: Tree, site: Site, generated: Tree, applied: Tree) -> None:
    pod = spec["template"]["spec"]
    container = _find(pod["containers"], "name", site.name) or pod["containers"][0]
    previous = container["image"]
    if site.architecture:
        pod.setdefault("nodeSelector", {})[_ARCHITECTURE] = site.architecture
    elif previous != site.image and previous.startswith(f"{names.STORED_IMAGES}{site.name}:"):
        # The selector that came with a build does not hold for another image.
        applied_pod = applied.get("spec", {}).get("template", {}).get("spec", {})
        if _ARCHITECTURE in (applied_pod.get("nodeSelector") or {}):
            pod.get("nodeSelector", {}).pop(_ARCHITECTURE, None)
    if site.replicas and site.replicas != spec["replicas"]:
        spec["replicas"] = site.replicas
        _edit_affinity(pod, site)
    elif spec["replicas"] > 1 and previous != site.image:
        _edit_affinity(pod, site)
    _edit_container(container, site, generated["template"]["spec"]["containers"][0])


def _edit_affinity(pod: Tree, site: Site) -> None:
    """Give only a single pod the affinity for its predecessor, unless the user has set another."""
    own = _beside_previous_release(site)["podAffinity"]
    affinity = pod.pop("affinity", {})
    if site.replicas == 1:
        affinity.setdefault("podAffinity", own)
    elif affinity.get("podAffinity") == own:
        del affinity["podAffinity"]
    if affinity:
        pod["affinity"] = affinity


def _edit_container(container: Tree, site: Site, generated: Tree) -> None:
    container["image"] = site.image
    if ports := container.get("ports"):
        (_find(ports, "name", "http") or ports[0])["containerPort"] = site.port
    else:
        container["ports"] = generated["ports"]
    sources = container.get("envFrom", [])
    secrets = [source.get("secretRef", {}).get("name") for source in sources]
    if site.variables is not None and site.secret not in secrets:
        container["envFrom"] = generated["envFrom"] + sources
    probe = container.get("readinessProbe", {})
    if site.health_path and "httpGet" in probe:
        probe["httpGet"]["path"] = site.health_path
    elif site.health_path or "httpGet" in probe:
        timing = {key: value for key, value in probe.items() if key not in _PROBE_HANDLERS}
        container["readinessProbe"] = generated["readinessProbe"] | timing


def _edit_ingress(ingress: Tree, site: Site, generated: Tree) -> None:
    spec, metadata = ingress["spec"], ingress["metadata"]
    is_new_host = _find(spec.setdefault("rules", []), "host", site.host) is None
    if is_new_host:
        _add_host(spec, generated["rules"][0])
    previous = metadata.get("annotations", {}).get(ISSUER_ANNOTATION, sites.NO_ISSUER)
    secret = f"{site.name}-tls"
    if site.issuer != sites.NO_ISSUER:
        metadata.setdefault("annotations", {})[ISSUER_ANNOTATION] = site.issuer or sites.ISSUER
        if previous == sites.NO_ISSUER:
            _add_tls(spec, secret, _hosts(spec))
        elif is_new_host:
            _add_tls(spec, secret, _hosts(generated))
    elif previous != sites.NO_ISSUER:
        metadata["annotations"].pop(ISSUER_ANNOTATION)
        if others := [entry for entry in spec.pop("tls", []) if entry.get("secretName") != secret]:
            spec["tls"] = others


def _hosts(spec: Tree) -> list[str]:
    return list(dict.fromkeys(rule["host"] for rule in spec["rules"] if rule.get("host")))


def _add_host(spec: Tree, new: Tree) -> None:
    """Rename the only host, or add the rule: among several, nothing marks the one to replace."""
    if len(old := _hosts(spec)) != 1:
        spec["rules"].insert(0, new)
        return
    for rule in spec["rules"]:
        if rule.get("host"):
            rule["host"] = new["host"]
    for entry in spec.get("tls", []):
        entry["hosts"] = [new["host"] if host in old else host for host in entry.get("hosts", [])]


def _add_tls(spec: Tree, secret: str, hosts: list[str]) -> None:
    entries = spec.setdefault("tls", [])
    covered = {host for entry in entries for host in entry.get("hosts", [])}
    missing = [host for host in hosts if host not in covered]
    if own := _find(entries, "secretName", secret):
        own.setdefault("hosts", []).extend(missing)
    elif missing:
        entries.append({"hosts": missing, "secretName": secret})
