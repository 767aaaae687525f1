"""`holdfast create ingress`, `rolebinding` and `clusterrolebinding`, with kubectl's flags."""

from __future__ import annotations

import re
from typing import Any

import click

from holdfast.api.objects.skeletons import Tree
from holdfast.cli import creation, session
from holdfast.cli.commands.create_from_flags import MANAGER, Verb
from holdfast.cli.input import generators
from holdfast.cli.output import write_results
from holdfast.cli.session import ClusterTarget

_RBAC = "rbac.authorization.k8s.io"
_BACKEND = r"([\w-]+):([\w-]+)"
_RULE = re.compile(rf"([\w*.-]*)(/.*)={_BACKEND}(,tls(?:=([\w.-]*))?)?")


@click.command("ingress")
@click.argument("name")
@session.flags
@write_results.flags
@click.option(
    "--rule",
    "rules",
    multiple=True,
    help=(
        "HOST/PATH=SERVICE:PORT[,tls[=SECRET]]. A path that ends in * is a prefix. May be repeated."
    ),
)
@click.option("--class", "class_name", help="Name of the IngressClass.")
@click.option("--default-backend", help="SERVICE:PORT for the requests that match no rule.")
@click.option("--annotation", multiple=True, help="Annotation as KEY=VALUE. May be repeated.")
def ingress(target: ClusterTarget, name: str, rules: tuple[str, ...], **opts: Any) -> None:
    """Create an Ingress called NAME."""
    spec = {"ingressClassName": opts["class_name"], **_parse_rules(rules)}
    if backend := re.fullmatch(_BACKEND, opts["default_backend"] or ""):
        spec["defaultBackend"] = _backend(*backend.groups())
    elif opts["default_backend"] or not rules:
        raise click.UsageError("give --rule, or --default-backend as SERVICE:PORT")
    metadata = {
        "name": name,
        "annotations": generators.parse_pairs(opts["annotation"], "--annotation"),
    }
    tree = {
        "apiVersion": "networking.k8s.io/v1",
        "kind": "Ingress",
        "metadata": metadata,
        "spec": spec,
    }
    creation.create(target, [creation.from_tree(tree)], opts, MANAGER)


def _parse_rules(rules: tuple[str, ...]) -> Tree:
    paths: dict[str, list[Tree]] = {}
    secured: dict[str, Tree] = {}
    for rule in rules:
        if (match := _RULE.fullmatch(rule)) is None:
            raise click.UsageError(f'--rule: "{rule}" is not HOST/PATH=SERVICE:PORT[,tls[=SECRET]]')
        host, path, service, port, tls, secret = match.groups()
        path_type = "Prefix" if path.endswith("*") else "Exact"
        entry = {
            "path": path.removesuffix("*"),
            "pathType": path_type,
            "backend": _backend(service, port),
        }
        paths.setdefault(host, []).append(entry)
        if tls and (host or secret):
            secured.setdefault(host, {"hosts": [host] if host else [], "secretName": secret})
    hosts = [{"host": host, "http": {"paths": entries}} for host, entries in paths.items()]
    return {"rules": hosts, "tls": list(secured.values())}


def _backend(service: str, port: str) -> Tree:
    return {
        "service": {
            "name": service,
            "port": {"number": int(port)} if port.isdecimal() else {"name": port},
        }
    }


def _binding_flags(function: Verb) -> Verb:
    for flag, text in (
        ("--serviceaccount", "Service account to bind, as NAMESPACE:NAME."),
        ("--group", "Group to bind."),
        ("--user", "User to bind."),
    ):
        function = click.option(flag, multiple=True, help=f"{text} May be repeated.")(function)
    return click.argument("name")(session.flags(write_results.flags(function)))


@click.command("rolebinding")
@_binding_flags
@click.option("--clusterrole", help="ClusterRole to grant in the namespace.")
@click.option("--role", help="Role to grant.")
def rolebinding(target: ClusterTarget, name: str, **opts: Any) -> None:
    """Create a RoleBinding called NAME."""
    if bool(opts["role"]) == bool(opts["clusterrole"]):
        raise click.UsageError("give either --role or --clusterrole")
    creation.create(target, [_binding("RoleBinding", name, opts)], opts, MANAGER)


@click.command("clusterrolebinding")
@_binding_flags
@click.option("--clusterrole", required=True, help="ClusterRole to grant in the whole cluster.")
def clusterrolebinding(target: ClusterTarget, name: str, **opts: Any) -> None:
    """Create a ClusterRoleBinding called NAME."""
    creation.create(target, [_binding("ClusterRoleBinding", name, opts)], opts, MANAGER)


def _binding(kind: str, name: str, opts: dict[str, Any]) -> creation.NewObject:
    subjects = [
        {"apiGroup": _RBAC, "kind": flag.capitalize(), "name": subject}
        for flag in ("user", "group")
        for subject in opts[flag]
    ]
    for text in opts["serviceaccount"]:
        namespace, _, account = text.partition(":")
        if not (namespace and account):
            raise click.UsageError(f'--serviceaccount: "{text}" is not NAMESPACE:NAME')
        subjects.append({"kind": "ServiceAccount", "namespace": namespace, "name": account})
    role_kind = "ClusterRole" if opts["clusterrole"] else "Role"
    role = {"apiGroup": _RBAC, "kind": role_kind, "name": opts[role_kind.lower()]}
    head = {"apiVersion": f"{_RBAC}/v1", "kind": kind, "metadata": {"name": name}}
    return creation.from_tree({**head, "roleRef": role, "subjects": subjects})


COMMANDS = (ingress, rolebinding, clusterrolebinding)
