"""The named environments of a Compose project, such as staging and production.

They are under the top-level key `x-holdfast.environments`. Each says where it is, and the rest of
it is an override file, which the loader merges after all real files. The variables in an
environment are not looked at unless it is selected.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, NamedTuple

from holdfast.api.values import names
from holdfast.applications.compose.documents import ComposeDocument, KeyPath
from holdfast.applications.compose.errors import invalid, located
from holdfast.applications.compose.sections import EXTENSION, SECTIONS
from holdfast.applications.model.templates import Interpolator
from holdfast.system.text import phrases

ENVIRONMENTS_MAX = 64
_KEY = "environments"
_ROOT = (EXTENSION, _KEY)
_SETTINGS = ("namespace", "context", "profiles")
_KEYS = (*_SETTINGS, *SECTIONS, "include")
_NAME = re.compile(r"[a-zA-Z0-9][a-zA-Z0-9._-]{0,62}")
_NAMED_MAX = 10


class EnvironmentPlace(NamedTuple):
    """Where an environment is."""

    namespace: str
    context: str
    """The context of the kubeconfig, or "" for the one that the user has chosen."""


class EnvironmentPart(NamedTuple):
    """What one document of a Compose file says about one environment."""

    path: str
    location: str
    """The file and the key, for error messages."""
    settings: Mapping[str, Any]
    """Its namespace, context and profiles, as far as the document has them."""
    override: ComposeDocument


Environments = Mapping[str, Sequence[EnvironmentPart]]
"""The parts of each environment, by its name and in the order of the files."""


def collect(files: Iterable[tuple[str, ComposeDocument]]) -> Environments:
    """Return the environments of some documents, which come with their paths. Raises ApiError."""
    found: dict[str, list[EnvironmentPart]] = {}
    for path, document in files:
        for name in [*found]:
            if any(reset == (*_ROOT, name)[: len(reset)] for reset in document.resets):
                del found[name]
        with located(path):
            for name, tree in _declared(document.tree).items():
                found.setdefault(name, []).append(_part(path, name, tree, document.resets))
            if len(found) > ENVIRONMENTS_MAX:
                raise invalid(".".join(_ROOT), f"there are more than {ENVIRONMENTS_MAX}")
    return found


def without_environments(document: ComposeDocument) -> ComposeDocument:
    """Return what a document says for all environments."""
    extension = document.tree.get(EXTENSION)
    if not isinstance(extension, dict) or _KEY not in extension:
        return document
    tree = dict(document.tree)
    tree[EXTENSION] = {key: value for key, value in extension.items() if key != _KEY}
    if not tree[EXTENSION]:
        del tree[EXTENSION]
    return ComposeDocument(tree, document.resets)


def check_known(environments: Environments, name: str, source: str) -> None:
    """Raise ApiError unless the files, which `source` names, have an environment."""
    if not environments:
        hint = f"add it under {'.'.join(_ROOT)}, or name a namespace with -n"
        raise invalid(source, f'there is no environment "{name}": {hint}')
    if name not in environments:
        listed = phrases.join_first([*environments], _NAMED_MAX)
        raise invalid(source, f'there is no environment "{name}", only {listed}')


def describe_choice(environments: Environments) -> str:
    """Return the flags among which the user must choose."""
    *others, last = (f"--to {name}" for name in environments)
    return f"{phrases.join_first(others, _NAMED_MAX)} or {last}" if others else last


def place_of(
    environments: Environments, name: str, variables: Mapping[str, str]
) -> EnvironmentPlace:
    """Return where an environment is. Raises ApiError, also if another one is there."""
    parts = environments[name]
    location, place = parts[-1].location, _place(parts, variables)
    if not place.namespace:
        raise invalid(location, "needs the key namespace")
    if names.label(place.namespace):
        reason = f'"{place.namespace}" is not a name of lowercase letters, digits and dashes'
        raise invalid(f"{location}.namespace", reason)
    for other in environments.keys() - {name}:
        if _written_place(environments[other]) in (place, _written_place(parts)):
            reason = f"{other} has it too, and the two would replace each other"
            raise invalid(f"{location}.namespace", reason)
    return place


def profiles_of(parts: Sequence[EnvironmentPart]) -> list[str]:
    """Return the profiles that are active in an environment."""
    return [profile for part in parts for profile in part.settings.get("profiles", ())]


def differing(environments: Environments, first: str, second: str, key: str) -> set[str]:
    """Return the services to which two environments give different values of a key."""

    def values(name: str) -> dict[str, list[object]]:
        found: dict[str, list[object]] = {}
        for part in environments[name]:
            services = part.override.tree.get("services")
            if not isinstance(services, dict):
                continue
            for service, settings in services.items():
                if isinstance(settings, dict) and key in settings:
                    found.setdefault(service, []).append(settings[key])
        return found

    ours, theirs = values(first), values(second)
    return {name for name in ours.keys() | theirs.keys() if ours.get(name) != theirs.get(name)}


def replaced_hosts(override: Mapping[str, Any]) -> list[KeyPath]:
    """Return the lists of hosts that an environment replaces.

    An override file would add to them, but only one environment can have a host. The redirects
    belong to the hosts.
    """
    paths: list[KeyPath] = []
    for name, service in override.get("services", {}).items():
        given = service.get(EXTENSION, {})
        if "hosts" in given:
            paths.append(("services", name, EXTENSION, "hosts"))
        if "hosts" in given or "redirects" in given:
            paths.append(("services", name, EXTENSION, "redirects"))
    return paths


def _declared(tree: Mapping[str, Any]) -> Mapping[str, Any]:
    """Other keys are allowed, because the key of an extension is a common place for an anchor."""
    extension = tree.get(EXTENSION)
    if not isinstance(extension, dict):
        return {}
    import difflib

    if _KEY not in extension and (near := difflib.get_close_matches(_KEY, extension, 1, 0.75)):
        raise invalid(f"{EXTENSION}.{near[0]}", f'there is no such key; did you mean "{_KEY}"?')
    declared = extension.get(_KEY) or {}
    if not isinstance(declared, dict):
        raise invalid(".".join(_ROOT), "must be a mapping by name")
    return declared


def _part(path: str, name: str, tree: object, resets: Sequence[KeyPath]) -> EnvironmentPart:
    prefix = (*_ROOT, name)
    key = ".".join(prefix)
    if not _NAME.fullmatch(name):
        raise invalid(key, "the name may have only letters, digits and ._-, and 63 at most")
    if not isinstance(tree, dict):
        raise invalid(key, "must be a mapping with the key namespace")
    for each in tree:
        if each not in _KEYS and (each == EXTENSION or not each.startswith("x-")):
            import difflib

            near = difflib.get_close_matches(each, _KEYS, 1)
            hint = f'did you mean "{near[0]}"?' if near else f"it has {', '.join(_KEYS)}"
            raise invalid(f"{key}.{each}", f"an environment has no such key; {hint}")
    settings = {each: tree[each] for each in _SETTINGS if each in tree}
    for each in ("namespace", "context"):
        if not isinstance(settings.get(each, ""), str):
            raise invalid(f"{key}.{each}", "must be text")
    profiles = settings.get("profiles", [])
    if not isinstance(profiles, list) or not all(isinstance(each, str) for each in profiles):
        raise invalid(f"{key}.profiles", "must be a list of names")
    override = ComposeDocument(
        {each: tree[each] for each in (*SECTIONS, "include") if each in tree},
        [reset[3:] for reset in resets if reset[:3] == prefix and reset[3:]],
    )
    return EnvironmentPart(path, f"{path}: {key}", settings, override)


def _written_place(parts: Sequence[EnvironmentPart]) -> EnvironmentPlace:
    settings = {key: value for part in parts for key, value in part.settings.items()}
    return EnvironmentPlace(settings.get("namespace", ""), settings.get("context", ""))


def _place(parts: Sequence[EnvironmentPart], variables: Mapping[str, str]) -> EnvironmentPlace:
    def refuse(name: str) -> None:
        raise ValueError(f'the variable "{name}" is not set')

    texts = []
    for key, template in _written_place(parts)._asdict().items():
        with located(f"{parts[-1].location}.{key}"):
            texts.append(Interpolator(variables, refuse).text(template))
            if template and not texts[-1]:
                raise ValueError("is empty")
    return EnvironmentPlace(*texts)
