"""Write the values that a project has used into its description, with what a deploy is to store.

A line of an env file that is made of other variables is remembered as it is written, so that it
follows them. Every other value of a file that Git does not track becomes a stored variable.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from holdfast.api.applications.v1.applications_pb2 import ApplicationValues, EnvFileValues
from holdfast.api.values import names
from holdfast.applications.compose.errors import invalid
from holdfast.applications.compose.stored_values import StoredValues, record_of
from holdfast.applications.compose.value_rule import Objection, ValueChoice, ValueOrigin
from holdfast.applications.model.templates import expand, names_in, to_bytes

_LASTING = (ValueOrigin.CLUSTER, ValueOrigin.UNTRACKED)
"""The origins of the values that the cluster has after the release."""


@dataclass(slots=True)
class ValueUses:
    """What the loader has done with values."""

    references: dict[str, ValueChoice] = field(default_factory=dict)
    """The choice for each name that the files refer to."""
    paths: dict[str, str] = field(default_factory=dict)
    """The env file from which each of those names is stored, if it has one."""
    fixed: set[str] = field(default_factory=set)
    """Those in places that keep no template."""
    files: dict[str, dict[str, str]] = field(default_factory=dict)
    """By path, the templates in each env file of a service that the cluster is to remember."""
    replaced: dict[str, dict[str, str]] = field(default_factory=dict)
    """By path, the new values in each env file for which the stored variables stand in."""
    own_references: set[tuple[str, str]] = field(default_factory=set)
    """The path and the name of each line to which another one in that file refers."""
    followed: dict[str, Mapping[str, str]] = field(default_factory=dict)
    """By service, the env file of each variable that is stored."""
    written: dict[str, set[str]] = field(default_factory=dict)
    """By name, the values that services get in other ways."""
    kept: set[str] = field(default_factory=set)
    """The stored variables that stay, although this machine has something else."""


def is_storable(name: str, template: str) -> bool:
    """Return whether a line of an env file becomes a stored variable."""
    return not (names_in(template) or names.config_key(name))


def describe(uses: ValueUses, cluster: StoredValues, values: ApplicationValues) -> None:
    """Add the uses to the values of a description, which has its services. Raises ApiError."""
    stored, local = cluster.known.stored, dict[str, bytes]()
    for name, (template, origin, _) in uses.references.items():
        if template is not None and origin is ValueOrigin.SHELL:
            values.shell[name] = to_bytes(expand(template, {}))
        elif template is not None and origin is ValueOrigin.UNTRACKED:
            local[name] = to_bytes(template)
    values.fixed.extend(sorted(uses.fixed))
    values.kept.extend(sorted(uses.kept))
    values.stored.update({name: stored[name] for name in uses.references.keys() & stored})
    stored_as: Mapping[str, Mapping[str, str]] = {path: {} for path in uses.files}
    if cluster.known.is_deploy:
        stored_as, values.compared = _describe_update(uses, cluster, values), True
        values.interpolationFiles.extend(_interpolation_files(uses, cluster))
        asked = (name for name, each in uses.references.items() if each.objection)
        values.reused.extend(sorted(n for n in asked if n in values.shell and n not in stored))
    else:
        values.references.update(local)
    for own in values.services:
        followed = uses.followed.get(own.name, {})
        own.storedAs.update({name: stored_as[path][name] for name, path in followed.items()})
    values.envFiles.extend(EnvFileValues(path=path, replaced=True) for path in uses.replaced)
    for path, lines in uses.files.items():
        others = {name: lines[name] for name in lines.keys() - stored_as[path]}
        values.envFiles.append(record_of(path, others, stored_as[path]))


def _describe_update(
    uses: ValueUses, cluster: StoredValues, values: ApplicationValues
) -> dict[str, dict[str, str]]:
    """Say what a deploy stores, and return the stored variable of each name in each env file."""
    from holdfast.applications.compose import stored_names
    from holdfast.applications.compose.stored_names import FileValue
    from holdfast.applications.model.value_updates import still_stored

    bound = {path: cluster.bound_in(path) for path in uses.files}
    referred = {name: _stored_for(name, each, cluster) for name, each in uses.references.items()}
    filed = [
        FileValue(path, name, expand(template, {}), bound[path].get(name, ""))
        for path, lines in uses.files.items()
        for name, template in lines.items()
        if is_storable(name, template)
    ]
    wanted = {name: value for new in uses.replaced.values() for name, value in new.items()}
    stored_as: dict[str, dict[str, str]] = {path: {} for path in uses.files}
    for each, key in stored_names.assign(filed, cluster.stored, referred, uses.written).items():
        stored_as[each.path][each.name], wanted[key] = key, each.value
    wanted |= {name: value for name, value in referred.items() if value is not None}
    answered = (Objection.CHANGES, Objection.REMOVES)
    leaving = {name for name, each in uses.references.items() if each.objection in answered}
    leaving.update(key for keys in bound.values() for key in keys.values())
    leaving = (leaving & cluster.stored.keys()) - wanted.keys()
    for path, name in sorted(uses.own_references):
        is_taken = name in wanted or (name in cluster.stored and name not in leaving)
        if is_taken and stored_as.get(path, {}).get(name, name) != name:
            reason = f"it refers to its own {name}, but that name is stored with another value"
            raise invalid(path, f"{reason}: write the value in place of the reference")

    changed = {name for name in wanted if wanted[name] != cluster.stored.get(name)}
    values.stored.update({name: to_bytes(wanted[name]) for name in changed})
    for name in leaving:
        values.stored.pop(name, None)
    update, stored = values.update, cluster.known.stored
    update.names.extend(sorted(changed | leaving))
    update.earlier.update({n: stored[n] for n in {*update.names, *values.shell} & stored.keys()})
    update.earlierFiles.extend(still_stored(each, stored) for each in cluster.previous.envFiles)
    update.isFirst = cluster.known.previous is None
    return stored_as


def _stored_for(name: str, choice: ValueChoice, cluster: StoredValues) -> str | None:
    """Return what the release leaves stored under a name that the files refer to."""
    if choice.origin is ValueOrigin.SHELL:
        return cluster.stored.get(name)
    if choice.template is None or choice.origin not in _LASTING or names_in(choice.template):
        return None
    return expand(choice.template, {})


def _interpolation_files(uses: ValueUses, cluster: StoredValues) -> list[EnvFileValues]:
    records: dict[str, tuple[dict[str, str], dict[str, str]]] = {}
    for name, path in uses.paths.items():
        template, origin, _ = uses.references[name]
        if origin not in _LASTING:
            template = cluster.references.get(name) if origin is ValueOrigin.SHELL else None
        if template is not None:
            lines, stored_as = records.setdefault(path, ({}, {}))
            if names_in(template):
                lines[name] = template
            else:
                stored_as[name] = name
    return [record_of(path, *records[path]) for path in sorted(records)]
