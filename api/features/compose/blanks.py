"""Refuse a release that changes a deployed value only because this machine lacks a variable.

A fresh clone has no `.env`, and Compose then uses empty values and defaults. A variable that was
not set in the previous release either changes nothing, and is no reason to refuse.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import base64
from collections.abc import Iterator, Mapping

from holdfast.api.features.compose import errors, names, variables
from holdfast.api.features.compose.context import ComposeConversion, Tree
from holdfast.api.features.releases import objects
from holdfast.api.features.releases.records import WORKLOADS, ObjectName

_Trees = Mapping[ObjectName, Tree | None]


def check(converted: ComposeConversion, live: _Trees, result: _Trees) -> None:
    """Raise ApiError, which quotes no value. `result` has the objects after the release."""
    problems = [
        problem for name in converted.services for problem in _find(converted, name, live, result)
    ]
    if problems:
        raise errors.invalid_keys(converted.project.source, problems)


def _find(converted: ComposeConversion, name: str, live: _Trees, result: _Trees) -> Iterator[str]:
    remarks, key = converted.project.remarks, f"services.{name}"
    old, new = (_container(converted, name, trees) for trees in (live, result))
    if not (old and new):
        return
    declared = converted.project.services[name].get("environment", {})
    values = _variables(new, result)
    for entry, value in sorted(_variables(old, live).items()):
        if not value or values.get(entry) == value:
            continue
        if entry not in declared:
            if (path := remarks.missing_files.get(name)) and variables.is_private(entry):
                yield (
                    f"{key}.env_file: {path} is missing, and the deployed {entry} would be removed."
                    " Copy that file here, or create an empty one if you mean that"
                )
        elif declared[entry] is None:
            yield f"{key}.environment.{entry}: {_describe(entry)}"
        elif unset := remarks.incomplete_entries.get(f"{entry}={declared[entry]}"):
            yield f"{key}.environment.{entry}: {_describe(unset)}"
    if (unset := remarks.incomplete_commands.get(name)) and any(
        old.get(field) != new.get(field) for field in ("command", "args")
    ):
        yield f"{key}.command: {_describe(unset)}"


def _describe(variable: str) -> str:
    return (
        f"{variable} is not set here, so the deployed value would be replaced. Set it in .env or"
        " with --env-file, if need be to an empty value"
    )


def _container(converted: ComposeConversion, service: str, trees: _Trees) -> Tree:
    workload = converted.name_of(converted.project.pod_of(service))
    found = (
        each for kind in WORKLOADS for each in objects.containers_of(trees.get((kind, workload)))
    )
    return next((each for each in found if each["name"] == converted.name_of(service)), {})


def _variables(container: Tree, trees: _Trees) -> dict[str, bytes]:
    secret = trees.get(("Secret", names.variables_secret(container["name"]))) or {}
    inline = {each["name"]: each.get("value", "").encode() for each in container.get("env", ())}
    return {name: base64.b64decode(text) for name, text in secret.get("data", {}).items()} | inline
