"""Build the client-only wheel, for laptops and CI jobs, from the project's own pyproject.toml.

It has the command line, and only the libraries that it needs. It is a build of the distribution
`holdfast`, with "client" in its local version, rather than a distribution of its own. Two
distributions would share files and the script `holdfast`, so removing either would break the other,
whereas an installer replaces one build with another. "client" sorts before a commit's "g", so an
installer that finds both wheels chooses the whole project.

`tests/tidy/test_client_wheel.py` keeps the commands' imports within these lists.
"""

from __future__ import annotations

import argparse
import tomllib
from pathlib import Path

from hatchling.builders.wheel import WheelBuilder
from packaging.requirements import Requirement

from bundle import ROOT
from holdfast.api import build_info

PATHS = (
    "holdfast/__init__.py",
    "holdfast/api",
    "holdfast/applications/__init__.py",
    "holdfast/applications/commands",
    "holdfast/applications/compiler",
    "holdfast/applications/compose",
    "holdfast/applications/model",
    "holdfast/applications/operations",
    "holdfast/cli",
    "holdfast/runtime/__init__.py",
    "holdfast/runtime/_pid_namespaces.py",
    "holdfast/runtime/endpoints.py",
    "holdfast/system",
)
"""The files and folders in the wheel."""
LIBRARIES = {
    "aiohappyeyeballs": "aiohappyeyeballs",
    "backports.zstd": "backports.zstd",
    "click": "click",
    "cronsim": "cronsim",
    "google-re2": "re2",
    "h11": "h11",
    "hpack": "hpack",
    "jsonpatch": "jsonpatch",
    "orjson": "orjson",
    "protobuf": "google.protobuf",
    "python-socks": "python_socks",
    "PyYAML": "yaml",
    "segno": "segno",
    "structlog": "structlog",
    "tzdata": "tzdata",
    "watchdog": "watchdog",
}
"""The dependencies that the wheel keeps, and the module that each provides."""


def build(source: Path, version: str, folder: Path) -> Path:
    """Write the wheel into a folder, and return its path.

    `source` is a clone or an unpacked sdist whose protobuf modules have been generated, and
    `version` is that of its whole project.
    """
    project = tomllib.loads((source / "pyproject.toml").read_text())["project"]
    del project["dynamic"], project["optional-dependencies"]
    project["version"] = version.replace("+", "+client.")
    project["dependencies"] = [
        text for text in project["dependencies"] if Requirement(text).name in LIBRARIES
    ]
    # Git ignores the generated modules. Their type stubs, which take 4 MB, stay out.
    target = {"only-include": list(PATHS), "artifacts": ["*_pb2*.py"], "exclude": ["*.pyi"]}
    config = {"project": project, "tool": {"hatch": {"build": {"targets": {"wheel": target}}}}}
    builder = WheelBuilder(str(source.absolute()), config=config)
    (path,) = builder.build(directory=str(folder.absolute()), versions=["standard"])
    return Path(path)


def main() -> None:
    """Build the wheel as the command line says, and print its path."""
    parser = argparse.ArgumentParser("bin/client", description="Build the client-only wheel.")
    parser.add_argument("--out", type=Path, default=ROOT / "dist", help="the folder to write to")
    parser.add_argument(
        "--source", type=Path, default=ROOT, help="a built sdist of this commit, to use instead"
    )
    options = parser.parse_args()
    print(build(options.source, build_info.source_version(ROOT), options.out))  # noqa: T201


if __name__ == "__main__":
    main()
