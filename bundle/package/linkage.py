"""Check that a release's binaries need only libraries that every supported distribution has."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator
from pathlib import Path

from bundle import BundleError
from bundle.package.commands import run

GLIBC_MINOR = 35
SYMBOL_VERSIONS_MAX = {
    "GLIBC": (2, GLIBC_MINOR),
    "GLIBCXX": (3, 4, 30),
    "CXXABI": (1, 3, 13),
    "OPENSSL": (3, 0, 2),
}
"""The newest symbol versions of Ubuntu 22.04, the oldest supported distribution."""
LIBRARIES = {
    f"libc6 (>= 2.{GLIBC_MINOR})": r"lib(c|m|dl|rt|pthread|util)\.so\.\d|ld-linux.*",
    "libbz2-1.0": "libbz2.so.1.0",
    "libcrypt1": "libcrypt.so.1",
    "libexpat1": "libexpat.so.1",
    "libffi8": "libffi.so.8",
    "libgcc-s1": "libgcc_s.so.1",
    "liblzma5": "liblzma.so.5",
    "libsqlite3-0 (>= 3.36)": "libsqlite3.so.0",
    "libssl3t64 | libssl3": "lib(ssl|crypto).so.3",
    "libstdc++6": r"libstdc\+\+.so.6",
    "libuuid1": "libuuid.so.1",
    "zlib1g": "libz.so.1",
}
"""The package's dependencies on libraries, each with a pattern for the files that it provides."""


def check(tree: Path, tools: Path) -> None:
    """Raise BundleError if a binary in `tree` would not load on a supported distribution.

    `tools` has Debian's unpacked binutils.
    """
    listings = _listings(tree, tools)
    shipped = {path.name for path in listings}
    for path, listing in listings.items():
        if needs := ", ".join(unmet_needs(listing, shipped)):
            raise BundleError(
                f"{path.relative_to(tree)} needs {needs}, which a supported distribution may lack"
            )


def check_self_contained(tree: Path, tools: Path) -> None:
    """Raise BundleError if a binary in `tree` needs a library that is not in `tree`."""
    listing = "".join(_listings(tree, tools).values())
    if missing := {*_entries("NEEDED", listing)} - {*_entries("SONAME", listing)}:
        raise BundleError(f"the included HAProxy lacks the libraries {', '.join(sorted(missing))}")


def _listings(tree: Path, tools: Path) -> dict[Path, str]:
    (readelf,), (libraries,) = tools.glob("usr/bin/*-readelf"), tools.glob("usr/lib/*-linux-gnu")
    command = ("env", "LC_ALL=C", f"LD_LIBRARY_PATH={libraries}", readelf)
    binaries = filter(is_binary, sorted(tree.rglob("*")))
    return {path: run(*command, "--wide", "--dynamic", "--version-info", path) for path in binaries}


def _entries(tag: str, listing: str) -> list[str]:
    return re.findall(rf"\({tag}\).*\[(.*)\]", listing)


def unmet_needs(listing: str, shipped: Collection[str]) -> Iterator[str]:
    """Yield the libraries and symbol versions in readelf's listing that a machine may lack."""
    for library in _entries("NEEDED", listing):
        if library not in shipped and not re.fullmatch("|".join(LIBRARIES.values()), library):
            yield library
    for family, version in re.findall(r"Name: ([A-Z]+)_(\S+) +Flags", listing):
        numbers = tuple(map(int, re.findall(r"\d+", version)))
        # A version without a number, such as GLIBC_ABI_DT_RELR, is newer than all of those.
        if family in SYMBOL_VERSIONS_MAX and not () < numbers <= SYMBOL_VERSIONS_MAX[family]:
            yield f"{family}_{version}"


def is_binary(path: Path) -> bool:
    """Return whether a path is an executable or a library in ELF format."""
    if not path.is_file():
        return False
    with path.open("rb") as file:
        return file.read(4) == b"\x7fELF"
