"""The names that `docs/reference/python.md` shows change only on purpose.

After you add one, run `python -m tests.released.test_python_api` to rewrite `public-api.txt`. Its
diff must only add names and optional arguments.
"""

from __future__ import annotations

import dataclasses
import enum
import importlib
import inspect
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

PUBLIC = {
    "client": "Client Endpoint Event EventType Listed Outcome Reflector Write WriteVerb",
    "codec": "decode_object dump_yaml from_json load_yaml to_json",
    "errors": "ApiError Reason",
    "kinds": "all_kinds by_kind by_resource by_word message_of",
    "kubeconfig": "endpoint load namespace paths read",
}
MEMBERS = {
    "client.Client": (
        *("account_token", "apply", "batch", "connect", "create", "delete", "delete_collection"),
        *("get", "kinds", "list", "patch", "status", "update", "wait", "watch"),
    ),
    "client.Event": ("object", "revision", "type"),
    "client.Reflector": ("objects", "run", "synced"),
    "errors.ApiError": ("causes", "code", "message", "reason"),
}
PINNED = Path(__file__).with_name("public-api.txt")


def _signature(function: Any) -> str:
    """Return a signature without annotations, and with `...` for each default that is an object."""
    plain = (bool, int, float, str, bytes, type(None))
    parameters = [
        one.replace(
            annotation=one.empty,
            default=one.default if one.default is one.empty or type(one.default) in plain else ...,
        )
        for one in inspect.signature(function).parameters.values()
        if one.name != "self"
    ]
    return str(inspect.Signature(parameters)).replace("Ellipsis", "...")


def _describe(name: str, value: Any) -> Iterator[str]:
    if isinstance(value, enum.EnumMeta):
        yield from (f"{name}.{one.name} = {one.value!r}" for one in value)
    elif inspect.isclass(value):
        yield f"class {name}{_signature(value)}"
        fields = dataclasses.fields(value) if dataclasses.is_dataclass(value) else ()
        ours = [base for base in value.__mro__ if base.__module__.startswith("holdfast.")]
        members = {member for base in ours for member in vars(base)} - {one.name for one in fields}
        for member in sorted(members - set(getattr(value, "_fields", ()))):
            if member in MEMBERS.get(name, ()):
                yield from _describe(f"{name}.{member}", getattr(value, member))
    elif inspect.isroutine(inspect.unwrap(value)) and callable(value):
        is_async = inspect.iscoroutinefunction(value) or inspect.isasyncgenfunction(value)
        yield f"{'async ' if is_async else ''}def {name}{_signature(value)}"
    else:
        yield name


def public_api() -> str:
    """Return one line for each public name."""
    lines = []
    for short, names in PUBLIC.items():
        module = importlib.import_module(f"holdfast.api.{short}")
        for name in names.split():
            lines += _describe(f"{short}.{name}", getattr(module, name))
    return "".join(f"{line}\n" for line in lines)


def test_the_public_api_is_as_pinned() -> None:
    assert public_api().splitlines() == PINNED.read_text().splitlines()


def test_importing_the_client_leaves_grpc_and_asyncio_alone() -> None:
    program = (
        "import asyncio, os\n"
        "os.environ.clear()\n"
        "from holdfast.api.client import Client\n"
        "assert not os.environ and asyncio.timeouts.Timeout is asyncio.Timeout\n"
    )
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True)
    assert (done.returncode, done.stderr) == (0, "")


if __name__ == "__main__":
    PINNED.write_text(public_api())
