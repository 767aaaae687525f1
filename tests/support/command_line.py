"""What tests do with `holdfast` on any kind of running cluster."""

from __future__ import annotations

import json
from abc import ABC, abstractmethod
from typing import Any

from tests.support.objects import Manifest, documents


class CommandLine(ABC):
    """The base of the clusters that run as processes. Each says how `holdfast` is run on it.

    `options` go to `holdfast`, such as the machine on which to run it.
    """

    @abstractmethod
    def holdfast(self, *arguments: str, stdin: str = "") -> str:
        """Run `holdfast`, which must succeed, and return its standard output."""

    def get(self, *arguments: str, **options: Any) -> Any:
        """Return the object or the list that `holdfast get` prints."""
        return json.loads(self.holdfast("get", *arguments, "-o", "json", **options))

    def items(self, *arguments: str, **options: Any) -> list[Any]:
        """Return the objects that `holdfast get` lists."""
        return list(self.get(*arguments, **options)["items"])

    def apply(self, *manifests: Manifest | str, **options: Any) -> str:
        """Apply objects or YAML text with one command, and return its output."""
        return self.holdfast("apply", "-f", "-", stdin=documents(*manifests), **options)
