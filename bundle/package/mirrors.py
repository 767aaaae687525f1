"""Download Debian's packages on any supported distribution. apt verifies their signatures.

Debian 12's archive keys are in the repository, because Ubuntu 22.04's keyring predates them.
"""

from __future__ import annotations

import platform
import re
import tempfile
import textwrap
from collections.abc import Sequence
from pathlib import Path

from bundle import BundleError, debs, target
from bundle.package.commands import run, say
from holdfast.system.packages import package_files

DISTRIBUTION = "bookworm"
_TEMPLATE = "usr/share/python-apt/templates/Debian.info"
"""The file in which Debian and Ubuntu both record the address of Debian's archive."""


def download(
    names: Sequence[str],
    architecture: str,
    sources: Path | None,
    state: Path,
    folder: Path,
    distribution: str = DISTRIBUTION,
) -> None:
    """Replace `folder` with a repository of these packages. apt keeps its lists in `state`.

    Without `sources`, they come from this machine's Debian mirror, or else from Debian's archive.
    `sources` are for Debian 12, and are rewritten for another `distribution`.
    """

    def download_from(*texts: str) -> None:
        debs.Apt(state, architecture, texts).fetch_only(names, folder)

    if sources:
        text = sources.read_text("utf-8-sig")
        if distribution != DISTRIBUTION:
            text = target.sources_for(text, DISTRIBUTION, distribution)
        return download_from(text)
    if platform.freedesktop_os_release()["ID"] == "debian":
        try:
            return download_from(*debs.host_sources(distribution))
        except BundleError as error:
            say(f"trying Debian's own archive, as this machine's sources failed: {error.reason}")
    return download_from(archive_sources(_template(), distribution))


def archive_sources(template: str, distribution: str = DISTRIBUTION) -> str:
    """Return the apt sources, with their keys, of the archive that python-apt's template names."""
    address = re.search(r"^BaseURI: (\S+/debian)/?$", template, re.MULTILINE)
    if address is None:
        raise BundleError(f"/{_TEMPLATE} does not name Debian's archive")
    _credit, _, keys = Path(__file__).with_name("debian_keys.asc").read_text().partition("\n\n")
    field = textwrap.indent(keys.replace("\n\n", "\n.\n"), " ")  # See sources.list(5).
    return "\n".join(
        f"Types: deb\nURIs: {address[1]}{suffix}\nSuites: {distribution}{suffix}\n"
        f"Components: main\nSigned-By:\n{field}"
        for suffix in ("", "-security")
    )


def _template() -> str:
    if (installed := Path("/", _TEMPLATE)).exists():
        return installed.read_text()
    with tempfile.TemporaryDirectory() as name:
        scratch, sources = Path(name), debs.host_sources(debs.host_codename())
        apt = debs.Apt(scratch, package_files.own_architecture(), sources)
        apt.fetch_only(["python-apt-common"], scratch / "debs")
        run("dpkg-deb", "--extract", *scratch.glob("debs/*.deb"), scratch)
        return (scratch / _TEMPLATE).read_text()
