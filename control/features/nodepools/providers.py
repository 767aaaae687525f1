"""Calls a pool's provider, which is a child process that reads one request as JSON.

A pool can only name a program that root has installed. Nothing from the API reaches its arguments
or its environment. Hetzner's provider is a module that follows the same protocol.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
import stat
from collections.abc import Iterable
from pathlib import Path
from typing import TYPE_CHECKING, Literal, Protocol

import orjson
from google.protobuf.json_format import MessageToDict

from holdfast.api.values import names
from holdfast.control import library_process, proxy_passwords
from holdfast.system.network import proxy_variables
from holdfast.system.process.concurrency import TaskSet, in_background, shield
from holdfast.system.text.phrases import truncate
from holdfast.system.text.redaction import Redactor

if TYPE_CHECKING:
    from holdfast.api.nodepools.v1.nodepools_pb2 import NodePool, NodeProvider
    from holdfast.control.controllers.reconcile import ClusterView

PROGRAMS = Path("/etc/holdfast/providers")
OUTPUT_BYTES_MAX = 1 << 20
MESSAGE_BYTES_MAX = 300
LINE_CHARACTERS_MAX = 64 << 10
"""How much of an error's last line is searched for secrets. The rest is dropped."""
STOP_S = 30.0
"""The longest time between SIGTERM and SIGKILL."""
_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

ProviderAction = Literal["create", "delete", "list"]


class MachineProviderError(Exception):
    """A call has failed, although it may have had an effect. The message holds no secret."""


class MachineProviderTimeoutError(MachineProviderError):
    """A call was ended before it had answered."""


class MachineProvider(Protocol):
    """Creates, deletes and lists the machines of pools."""

    async def call(
        self, pool: NodePool, action: ProviderAction, name: str = "", user_data: str = ""
    ) -> frozenset[str]:
        """Perform an action. Only "list" returns names. Raises MachineProviderError."""


class ProcessProvider:
    """The real `MachineProvider`. Each of the `programs` gets a directory in `homes`."""

    def __init__(self, cluster: ClusterView, programs: Path, homes: Path) -> None:
        self._cluster = cluster
        self._programs = programs
        self._homes = homes
        self._calls = TaskSet()

    async def call(
        self, pool: NodePool, action: ProviderAction, name: str = "", user_data: str = ""
    ) -> frozenset[str]:
        """See `MachineProvider.call`."""
        provider = pool.spec.provider
        secret = self._secret(provider.secretName)
        request = {
            "action": action,
            "pool": pool.metadata.name,
            "owner": pool.metadata.uid,
            "name": name,
            "userData": user_data,
            "parameters": MessageToDict(provider.hetzner) or dict(provider.command.parameters),
            "secret": secret,
            "timeoutSeconds": provider.timeoutSeconds,
        }
        try:
            process = await self._start(provider, action)
        except OSError as error:
            message = f"the leader cannot use {error.filename or 'the program'}: {error.strerror}"
            raise MachineProviderError(message) from None
        # A change of the leader must not interrupt a program between an effect and its record.
        work = _communicate(process, orjson.dumps(request), provider.timeoutSeconds)
        if (result := await shield(self._calls.spawn(work))) is None:
            message = f"{action} did not end within {provider.timeoutSeconds} s"
            raise MachineProviderTimeoutError(message)
        output, errors = result
        if process.returncode:
            hidden = (*secret.values(), *proxy_passwords.spellings(os.environ))
            line = _last_line(errors.strip() or output, hidden)
            raise MachineProviderError(f"{action} failed: {line or f'status {process.returncode}'}")
        listed = frozenset(output.split() if action == "list" else ())
        if any(map(names.subdomain, listed)):
            raise MachineProviderError("list must print only the names of machines")
        return listed

    def _secret(self, name: str) -> dict[str, str]:
        if not name:
            return {}
        if (entry := self._cluster.get("secrets", "kube-system", name)) is None:
            raise MachineProviderError(f"the Secret {name} does not exist in kube-system")
        return {key: value.decode(errors="replace") for key, value in entry.message.data.items()}

    async def _start(self, provider: NodeProvider, action: str) -> asyncio.subprocess.Process:
        if provider.HasField("hetzner"):
            return await library_process.start_module(f"{__package__}.hetzner", uses_proxy=True)
        program, home = self._programs / provider.command.name, self._homes / provider.command.name
        for path in (program, self._programs, program.resolve().parent):
            found = path.stat()
            if found.st_uid not in (0, os.geteuid()) or found.st_mode & (
                stat.S_IWGRP | stat.S_IWOTH
            ):
                raise MachineProviderError(f"{path} must be writable only by root")
        proxies = proxy_variables.for_child(os.environ)
        home.mkdir(mode=0o700, parents=True, exist_ok=True)
        return await asyncio.create_subprocess_exec(
            program,
            action,
            cwd=home,
            env={"PATH": _PATH, "HOME": str(home), "LANG": "C.UTF-8", **proxies},
            stdin=asyncio.subprocess.PIPE,
            stdout=asyncio.subprocess.PIPE,
            stderr=asyncio.subprocess.PIPE,
            start_new_session=True,
        )


async def _communicate(
    process: asyncio.subprocess.Process, request: bytes, timeout_s: float
) -> tuple[str, str] | None:
    """Return the standard output and error, or None after a timeout. It ends the process group."""

    async def finish() -> tuple[str, str]:
        output, errors = await asyncio.gather(_read(process.stdout), _read(process.stderr))
        await process.wait()
        return output, errors

    def send(number: signal.Signals) -> None:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, number)

    async with in_background(finish()) as finished:
        try:
            if process.stdin and not process.stdin.is_closing():
                process.stdin.write(request)
                process.stdin.close()
            return await asyncio.wait_for(shield(finished), timeout_s)
        except TimeoutError:
            for number in (signal.SIGTERM, signal.SIGKILL):
                send(number)
                with contextlib.suppress(TimeoutError):
                    await asyncio.wait_for(shield(finished), min(STOP_S, timeout_s))
            return None
        finally:
            send(signal.SIGKILL)


async def _read(stream: asyncio.StreamReader | None) -> str:
    """Read a stream to its end. If it is too long, an ellipsis replaces its first lines."""
    data = b""
    while stream and (chunk := await stream.read(OUTPUT_BYTES_MAX)):
        data += chunk
        if len(data) > OUTPUT_BYTES_MAX:
            data = b"...\n" + data[-OUTPUT_BYTES_MAX // 2 :].partition(b"\n")[2]
    return data.decode(errors="replace")


def _last_line(output: str, secrets: Iterable[str]) -> str:
    redactor = Redactor()
    for part in "\n".join(secrets).splitlines():
        redactor.hide(part.strip())
    line = redactor.redact_text(output.strip().rpartition("\n")[2][:LINE_CHARACTERS_MAX])
    return "".join(filter(str.isprintable, truncate(line, MESSAGE_BYTES_MAX)))
