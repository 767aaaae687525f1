"""Build and edit the Ingresses that serve an application's hosts.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import copy
from collections.abc import Sequence

from holdfast.api.features.compose import names
from holdfast.api.features.compose.context import Tree
from holdfast.api.features.compose.extension import NO_ISSUER
from holdfast.api.features.gateway.gateway import ISSUER_ANNOTATION
from holdfast.api.features.gateway.ingress.annotations import NGINX_PREFIX
from holdfast.api.features.releases import objects

REDIRECT_ANNOTATION = NGINX_PREFIX + "permanent-redirect"


def hosts_of(ingress: Tree | None) -> list[str]:
    """Return the hosts of an Ingress's rules, in order."""
    rules = ingress["spec"].get("rules", ()) if ingress else ()
    return [*dict.fromkeys(rule["host"] for rule in rules if rule.get("host"))]


def issuer_of(ingress: Tree) -> str:
    """Return the issuer of an Ingress's certificate, or `NO_ISSUER`."""
    return objects.annotations_of(ingress).get(ISSUER_ANNOTATION, NO_ISSUER)


def url_of(ingress: Tree, host: str) -> str:
    """Return the address at which an Ingress serves a host, without the final slash."""
    return f"{'https' if ingress['spec'].get('tls') else 'http'}://{host}"


def add_host(ingress: Tree, host: str, *, is_first: bool = False) -> None:
    """Serve another host as the first one is served, and add it to the certificate."""
    rules = ingress["spec"]["rules"]
    rules.insert(0 if is_first else len(rules), copy.deepcopy(rules[0]) | {"host": host})
    if issuer_of(ingress) != NO_ISSUER:
        _certify(ingress, [host])


def rename_host(ingress: Tree, old: str, new: str) -> None:
    """Give the paths and the certificate of a host to another."""
    for rule in ingress["spec"]["rules"]:
        if rule.get("host") == old:
            rule["host"] = new
    for entry in ingress["spec"].get("tls", ()):
        entry["hosts"] = [new if host == old else host for host in entry.get("hosts", ())]


def remove_host(ingress: Tree, host: str) -> None:
    """Remove a host's rules, and its place in a certificate."""
    spec = ingress["spec"]
    spec["rules"] = [rule for rule in spec["rules"] if rule.get("host") != host]
    entries = [entry for entry in spec.pop("tls", ()) if entry.get("hosts") != [host]]
    for entry in entries:
        if host in entry.get("hosts", ()):
            entry["hosts"].remove(host)
    if entries:
        spec["tls"] = entries


def set_issuer(ingress: Tree, issuer: str) -> None:
    """Change the issuer. A first one certifies all hosts that have no TLS entry yet."""
    spec, previous = ingress["spec"], issuer_of(ingress)
    if issuer == previous:
        return
    ingress |= objects.annotated(
        ingress, {ISSUER_ANNOTATION: None if issuer == NO_ISSUER else issuer}
    )
    if previous == NO_ISSUER:
        _certify(ingress, hosts_of(ingress))
    elif issuer == NO_ISSUER:
        own = _tls_secret(ingress)
        if others := [entry for entry in spec.pop("tls", ()) if entry.get("secretName") != own]:
            spec["tls"] = others


def redirecting(ingress: Tree, target: str, sources: Sequence[str]) -> Tree:
    """Return the Ingress that redirects some hosts to the host `target` of another Ingress."""
    spec, metadata = ingress["spec"], ingress["metadata"]
    rule = next(rule for rule in spec["rules"] if rule.get("host") == target)
    path = {"path": "/", "pathType": "Prefix", "backend": rule["http"]["paths"][0]["backend"]}
    redirects: Tree = {key: ingress[key] for key in ("apiVersion", "kind")}
    redirects["metadata"] = {
        **metadata,
        "name": names.redirects_ingress(metadata["name"]),
        "annotations": {REDIRECT_ANNOTATION: f"{url_of(ingress, target)}$request_uri"},
    }
    redirects["spec"] = {key: spec[key] for key in spec.keys() & {"ingressClassName"}}
    redirects["spec"]["rules"] = [{"host": host, "http": {"paths": [path]}} for host in sources]
    set_issuer(redirects, issuer_of(ingress))
    return redirects


def _tls_secret(ingress: Tree) -> str:
    return f"{ingress['metadata']['name']}-tls"


def _certify(ingress: Tree, hosts: Sequence[str]) -> None:
    entries, secret = ingress["spec"].setdefault("tls", []), _tls_secret(ingress)
    covered = {host for entry in entries for host in entry.get("hosts", ())}
    missing = [host for host in hosts if host not in covered]
    if own := next((entry for entry in entries if entry.get("secretName") == secret), None):
        own.setdefault("hosts", []).extend(missing)
    elif missing:
        entries.append({"hosts": missing, "secretName": secret})
