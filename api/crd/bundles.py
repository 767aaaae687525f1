"""Reads the CustomResourceDefinitions that are shipped with Holdfast, one directory for each API.

Control nodes install them. The command line uses them for users who may not list a cluster's CRDs.
"""

from __future__ import annotations

from importlib import resources
from typing import Any

import orjson

from holdfast.api import codec, kinds
from holdfast.api.crd.definitions import CRD_RESOURCE

DIRECTORIES = ("gateway_api", "mcs_api", "volume_snapshots")


def read(directory: str) -> list[Any]:
    """Return the definitions in one of `DIRECTORIES`."""
    files = (resources.files("holdfast.api.crd") / directory).iterdir()
    message = kinds.by_resource(CRD_RESOURCE).message
    return [
        codec.from_json(message, orjson.loads(file.read_bytes()))[0]
        for file in sorted(files, key=lambda file: file.name)
        if file.name.endswith(".json")
    ]
