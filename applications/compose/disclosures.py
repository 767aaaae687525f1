"""Keep values out of the places of a spec that keep no template, because the role `view` reads it.

A label is free text that nothing needs, so it is left out if it has a stored or a secret value. An
image, a host or a path cannot be left out, and is public by its nature. It may have a stored value,
but a secret one is refused. `processes` hides the values in commands and variables.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from collections.abc import Container, Iterator, Mapping, MutableMapping

from google.protobuf.message import Message

from holdfast.api.applications.v1.applications_pb2 import (
    ApplicationService,
    ApplicationSpec,
    ApplicationValues,
)
from holdfast.api.values.names import qualified
from holdfast.applications.compose.reading import ProjectReading, ServiceReading
from holdfast.applications.compose.variables import InterpolatedText
from holdfast.applications.model import templates

SECRET_LABEL = re.compile(
    r"(auth\.(basic\.)?users|auth\.basic|password|secret|token|(api|[._-])key|authorization)$",
    re.IGNORECASE,
)
_SECRET_NAME = re.compile(r"(PASS(WORD|WD|PHRASE)?|SECRET|TOKEN|KEY(_BASE)?|_PW)$", re.IGNORECASE)
"""Stricter than `templates.is_private`, because KEYCLOAK_VERSION must not get an image refused."""
_DISTINCT = re.compile(r"(?![./~])(.{12,}|(?![a-z]*$).{6,})", re.DOTALL)
"""A value that is no path of a file, and is unlikely to be in a spec by chance."""
_PASSWORD_IN_URL = re.compile(r"://[^/@\s:]*:([^/@\s]+)@")


def describe_labels(service: ServiceReading, stored: Container[str]) -> None:
    """Make Docker labels annotations, which unlike Kubernetes' labels can hold any text."""
    model, spec = service.model, service.spec
    previous = service.reading.options.previous or ApplicationSpec()
    known = (each for each in previous.services if each.name == service.name)
    earlier = next(known, ApplicationService())
    for key in ("labels", "annotations"):
        given = model.get(key, {})
        _add_labels(service, key, given, stored, spec.pod.annotations, earlier.pod.annotations)
    given = model.get("deploy", {}).get("labels", {})
    _add_labels(service, "deploy.labels", given, stored, spec.annotations, earlier.annotations)


def _add_labels(
    service: ServiceReading,
    key: str,
    given: Mapping[str, str],
    stored: Container[str],
    annotations: MutableMapping[str, str],
    published: Mapping[str, str],
) -> None:
    """Add labels to a spec, unless their names are invalid or they would disclose a value.

    A text that is already `published` stays, so that storing a variable replaces no pod.
    """
    for name, text in given.items():
        used = dict(_references(text))
        hidden = [each for each in used if each in stored and published.get(name) != text]
        if qualified(name):
            problem = "it is not a valid annotation name"
        elif (
            SECRET_LABEL.search(name)
            or _PASSWORD_IN_URL.search(text)
            or any(map(templates.is_private, used))
        ):
            problem = "it seems to be a secret, and everyone who may see the pods would read it"
        elif hidden:
            problem = f"everyone who may see the pods would read the stored variable {hidden[0]}"
        else:
            annotations[name] = text
            continue
        if not name.startswith("traefik."):
            service.warn(key, f'"{name}" is ignored: {problem}')


def refuse_secrets(reading: ProjectReading, values: ApplicationValues) -> None:
    """Refuse each field of the finished spec into which a reference has put a secret."""
    environment = reading.project.environment
    used = {name: environment[name] for name in values.fixed if name in environment}
    used |= {name: text for each in [*used.values()] for name, text in _references(each)}
    secrets = {name: secret for name in sorted(used) if (secret := _secret_in(name, used[name]))}
    if not secrets:
        return
    for path, text in _texts(reading.spec, ""):
        for name in (name for name, secret in secrets.items() if secret in text):
            reading.refuse(
                path,
                f"everyone who may see the application would read the value of {name} here. Use it"
                " only in variables, commands and secrets, or rename it if it is no secret",
            )


def _secret_in(name: str, value: str) -> str:
    """Return the part of a variable's value that must stay hidden, or ""."""
    if match := _PASSWORD_IN_URL.search(value):
        return match[0]
    return value if _SECRET_NAME.search(name) and _DISTINCT.fullmatch(value) else ""


def _references(text: str) -> Iterator[tuple[str, str]]:
    """Yield the name and the value of each variable that has gone into a text, at any depth."""
    pending, seen = [text], set[str]()
    while pending:
        if isinstance(made := pending.pop(), InterpolatedText):
            new = {name: value for name, value in made.values.items() if name not in seen}
            seen.update(new)
            pending += new.values()
            yield from new.items()


def _texts(message: Message, prefix: str) -> Iterator[tuple[str, str]]:
    """Yield each text of a message with its path, which names services but quotes no other text."""
    for field, value in message.ListFields():
        if isinstance(value, Mapping):
            items = [*value, *value.values()]
        else:
            items = [value] if isinstance(value, str | int | Message) else value
        for item in items:
            path = prefix + field.name
            if isinstance(item, ApplicationService):
                yield from _texts(item, f"{path}.{item.name}.")
            elif isinstance(item, Message):
                yield from _texts(item, f"{path}.")
            elif isinstance(item, str):
                yield path, item
