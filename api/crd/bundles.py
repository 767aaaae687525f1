"""Reads the CustomResourceDefinitions that are shipped with Holdfast, one directory for each API.

Control nodes install them. The command line uses them for users who may not list a cluster's CRDs.
"""

from __future__ import annotations

from pathlib import Path
from typing import Any

import orjson

from holdfast.api import codec, kinds
from holdfast.api.crd.definitions import CRD_RESOURCE

_PATHS = {path.name: path for path in Path(__file__).parents[1].glob("features/*/crds/*")}
DIRECTORIES = tuple(sorted(_PATHS))
"""The names of the directories that the features have in their `crds/`."""


def read(directory: str | Path) -> list[Any]:
    """Return the definitions in the JSON and YAML files of a directory.

    `directory` is one of `DIRECTORIES`, or an absolute path.
    """
    trees = []
    for file in sorted(Path(_PATHS.get(str(directory), directory)).iterdir()):
        if file.suffix == ".json":
            trees.append(orjson.loads(file.read_bytes()))
        elif file.suffix == ".yaml":
            trees += [document.tree for document in codec.load_yaml(file.read_bytes())]
    message = kinds.by_resource(CRD_RESOURCE).message
    return [codec.from_json(message, tree)[0] for tree in trees]
