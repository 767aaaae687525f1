"""Read ConfigMap and Secret data from --from-literal, --from-file and --from-env-file."""

from __future__ import annotations

import os
import re
from collections.abc import Callable
from pathlib import Path
from typing import Any

import click

from holdfast.api.errors import ApiError, Reason
from holdfast.cli.input import generators

DATA_BYTES_MAX = 3 << 19
"""The size limit for an object, 1.5 MiB. Reading stops there."""

Data = dict[str, bytes]
_VARIABLE = re.compile(r"(?!\.\.|\.$)[-._a-zA-Z][-._a-zA-Z0-9]*")
"""The environment variable names that Kubernetes accepts."""
_KEY_RULE = (
    'a key has only letters, digits, "_", "-" and ".", does not start with a digit or "..", '
    'and has no "export" before it and no space after it'
)


def flags(function: Callable[..., None]) -> Callable[..., None]:
    """Add --from-literal, --from-file and --from-env-file to a command."""
    for flag, text in (
        ("--from-literal", "Key and literal value to add, as KEY=VALUE."),
        ("--from-file", "File to add, as FILE or KEY=FILE, or a directory of files."),
        ("--from-env-file", "File of KEY=VALUE lines to add."),
    ):
        function = click.option(flag, multiple=True, help=text)(function)
    return function


def read(opts: dict[str, Any]) -> Data:
    """Return the data that the flags specify.

    Raises ApiError for a bad file or key, and click.UsageError for a malformed flag.
    """
    data: Data = {}
    for word in opts["from_literal"]:
        literal = generators.parse_pairs([word], "--from-literal")
        _add(data, {key: value.encode() for key, value in literal.items()})
    for word in opts["from_file"]:
        key, equals, name = word.rpartition("=")
        path = Path(name)
        if path.is_dir() and not equals:
            files = sorted(child for child in path.iterdir() if child.is_file())
            _add(data, {child.name: read_file(child) for child in files})
        else:
            _add(data, {key or path.name: read_file(path)})
    for name in opts["from_env_file"]:
        _add(data, parse_env_file(Path(name)))
    return data


def read_file(path: Path) -> bytes:
    """Return the contents of a file. Raises ApiError if it is unreadable or too large."""
    try:
        with path.open("rb") as file:
            data = file.read(DATA_BYTES_MAX + 1)
    except OSError as error:
        raise ApiError(Reason.BAD_REQUEST, f"cannot read {path}: {error.strerror}") from None
    if len(data) > DATA_BYTES_MAX:
        raise ApiError(Reason.TOO_LARGE, f"{path} exceeds the size limit for objects (1.5 MiB)")
    return data


def parse_env_file(path: Path) -> Data:
    """Parse an environment file, skipping empty lines and comments.

    A key without a value takes it from this process's environment. As with kubectl, quotes are part
    of the value, and a key may appear only once.
    """
    from holdfast.api import codec

    data = read_file(path)
    try:
        whole = codec.decode_text(data)
    except ApiError as error:
        raise ApiError(error.reason, f"{path}: {error.message}") from None
    variables: Data = {}
    first_lines: dict[str, int] = {}
    for number, line in enumerate(re.split("\r\n?|\n", whole), 1):
        text = line.lstrip()
        if not text or text.startswith("#"):
            continue
        key, equals, value = text.partition("=")
        if not _VARIABLE.fullmatch(key):
            message = f"this line is not KEY=VALUE: {_KEY_RULE}"  # It may be part of a secret.
            raise ApiError(Reason.BAD_REQUEST, f"{path}:{number}: {message}")
        if (first := first_lines.setdefault(key, number)) != number:
            message = f'the key "{key}" is given twice, first on line {first}'
            raise ApiError(Reason.BAD_REQUEST, f"{path}:{number}: {message}")
        variables[key] = value.encode() if equals else os.fsencode(os.environ.get(key, ""))
    return variables


def _add(data: Data, additions: Data) -> None:
    for key, value in additions.items():
        if key in data:
            raise ApiError(Reason.BAD_REQUEST, f'the key "{key}" is given twice')
        data[key] = value
