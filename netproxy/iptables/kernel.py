"""Run the host's iptables-save and iptables-restore commands.

They use the system's default flavour (nft or legacy), so Docker's rules and Holdfast's end up in
the same tables.
"""

from __future__ import annotations

import shutil

from holdfast.netproxy import subprocesses
from holdfast.netproxy.filters import FilterError
from holdfast.system.network import ip_families
from holdfast.system.process import concurrency

LOCK_WAIT_S = 5
RUN_TIMEOUT_S = 30.0
_OUTPUT_SHOWN = 400
"""The most characters of a command's error output that a FilterError includes."""


class KernelTool:
    """Runs iptables-save and iptables-restore in this process's network namespace.

    For the IP family IPv6, it runs their ip6tables counterparts.
    """

    def __init__(self, family: str = ip_families.IPV4) -> None:
        self._program = "iptables" if family == ip_families.IPV4 else "ip6tables"

    def is_installed(self) -> bool:
        """Return whether this host has the commands."""
        return shutil.which(f"{self._program}-save") is not None

    async def save(self, table: str) -> str:
        """Return a table as text. Raises FilterError."""
        return await self._run([f"{self._program}-save", "-t", table], "")

    async def restore(self, transaction: str) -> None:
        """Apply a transaction. Raises FilterError that shows the rejected line."""
        command = [f"{self._program}-restore", "--noflush", "-w", str(LOCK_WAIT_S)]
        await self._run(command, transaction)

    async def _run(self, command: list[str], stdin: str) -> str:
        try:
            async with concurrency.timeout(RUN_TIMEOUT_S):
                result = await subprocesses.run(command, stdin)
        except FileNotFoundError:
            raise FilterError(f"{command[0]} is not installed (package iptables)") from None
        except TimeoutError:
            raise FilterError(f"{command[0]} gave no answer in {RUN_TIMEOUT_S:.0f} s") from None
        if result.returncode:
            raise FilterError(f"{command[0]} failed: {_error_with_line(result.stderr, stdin)}")
        return result.stdout


def _error_with_line(errors: str, stdin: str) -> str:
    """Return the command's error message, with the text of the input line that it names."""
    message = " ".join(errors.split())[:_OUTPUT_SHOWN]
    lines = stdin.splitlines()
    for word, number in zip(message.split(), message.split()[1:], strict=False):
        line_number = number.strip(":")
        if word == "line" and line_number.isdigit() and 0 < int(line_number) <= len(lines):
            return f"{message} [{lines[int(line_number) - 1]}]"
    return message
