"""What tests do with `holdfast` on any kind of running cluster."""

from __future__ import annotations

import json
import subprocess
from abc import ABC, abstractmethod
from dataclasses import dataclass, field
from typing import Any

from tests.support import waiting
from tests.support.objects import Manifest, documents

EVENTUALLY_S = 40.0
"""It is below pytest's timeout, so that a failure names what was awaited."""


@dataclass(frozen=True)
class Result:
    """The exit code and output of a command."""

    code: int
    out: str
    err: str
    command: str = field(default="", compare=False)
    """The command line, for the message of a failed test."""

    @classmethod
    def of(cls, process: subprocess.CompletedProcess[str]) -> Result:
        """Return the result of a child process."""
        command = " ".join(map(str, process.args))
        return cls(process.returncode, process.stdout, process.stderr, command)

    def __str__(self) -> str:
        return f"exit code {self.code} of {self.command}\n{self.out}\n{self.err}"

    @property
    def lines(self) -> list[str]:
        return self.out.splitlines()

    def require_success(self) -> str:
        """Assert that the command has succeeded, and return its standard output."""
        assert self.code == 0, str(self)
        return self.out

    def require_failure(self, code: int | None = None) -> str:
        """Assert that the command has failed with a message, and return all of its output."""
        text = self.out + self.err
        assert self.code != 0 and code in (None, self.code), str(self)
        assert text.strip() and "Traceback" not in text, str(self)
        return text


class CommandLine(ABC):
    """The base of all clusters that run as processes. Each only says how `holdfast` is run on it.

    `options` go to `invoke`, such as `stdin` or the machine on which to run the command.
    """

    @abstractmethod
    def invoke(self, *arguments: str, stdin: str = "") -> Result:
        """Run `holdfast`, which may fail."""

    def evidence(self) -> str:
        """Return what helps to explain why a command has failed, such as the end of a log."""
        return ""

    def output_of(self, result: Result) -> str:
        """Return the standard output of a command that must have succeeded on this cluster."""
        assert result.code == 0, f"{result}\n{self.evidence()}"
        return result.out

    def holdfast(self, *arguments: str, **options: Any) -> str:
        """Run `holdfast`, which must succeed, and return its standard output."""
        return self.output_of(self.invoke(*arguments, **options))

    def refused(self, *arguments: str, code: int | None = None, **options: Any) -> str:
        """Run `holdfast`, which must fail without a traceback, and return all of its output."""
        return self.invoke(*arguments, **options).require_failure(code)

    def eventually(self, part: str, *arguments: str, **options: Any) -> str:
        """Repeat a command until its standard output contains `part`, and return the output."""
        return waiting.eventually(
            lambda: self.holdfast(*arguments, **options),
            lambda out: part in out,
            part,
            EVENTUALLY_S,
        )

    def get(self, *arguments: str, **options: Any) -> Any:
        """Return the object or the list that `holdfast get` prints."""
        return json.loads(self.holdfast("get", *arguments, "-o", "json", **options))

    def items(self, *arguments: str, **options: Any) -> list[Any]:
        """Return the objects that `holdfast get` lists."""
        return list(self.get(*arguments, **options)["items"])

    def apply(self, *manifests: Manifest | str, **options: Any) -> str:
        """Apply objects or YAML text with one command, and return its output."""
        return self.holdfast("apply", "-f", "-", stdin=documents(*manifests), **options)
