"""The target platform of an installation bundle, and the wheels and apt sources that fit it.

A bundle is the archive that `bin/bundle` builds for installing Holdfast on a machine.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re

GLIBC_MIN = 17  # A minor version: glibc 2.17 is the oldest that wheels target (manylinux_2_17).

# Maps Debian's architecture names to Python's.
PROCESSORS = {"amd64": "x86_64", "arm64": "aarch64"}


def platforms(architecture: str, glibc: int) -> list[str]:
    """Return the platform tags of the wheels for a minor version of glibc, newest first."""
    systems = (f"manylinux_2_{minor}" for minor in range(glibc, GLIBC_MIN - 1, -1))
    return [f"{each}_{PROCESSORS[architecture]}" for each in (*systems, "manylinux2014", "linux")]


def is_deb822(sources: str) -> bool:
    """Return whether an apt source file uses the deb822 format instead of the one-line format."""
    return re.search(r"^Types:", sources, re.MULTILINE) is not None


def sources_for(text: str, codename: str, target_codename: str) -> str:
    """Return a file's apt sources for the release `codename`, rewritten for `target_codename`.

    Third-party sources, whose suites are not named after the release, are left out. So are
    backports, which Debian removes from its mirrors years before the release itself.
    """
    text = text.replace(f" {codename}-backports-sloppy", "").replace(f" {codename}-backports", "")
    lines = [line for line in text.splitlines() if not line.lstrip().startswith("#")]
    blocks = "\n".join(lines).split("\n\n") if is_deb822(text) else lines
    codename_pattern = rf"(?<=\s){re.escape(codename)}(?=[\s-]|$)"
    pattern = re.compile(rf"^(deb |Suites:).*{codename_pattern}", re.MULTILINE)
    return "\n\n".join(
        re.sub(codename_pattern, target_codename, block)
        for block in blocks
        if pattern.search(block)
    )
