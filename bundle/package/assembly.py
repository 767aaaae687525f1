"""Assemble a release from the cached layers and this checkout's source."""

from __future__ import annotations

import contextlib
import re
import shutil
from collections.abc import Iterator
from pathlib import Path

from bundle import ROOT, BundleError
from bundle.package import bytecode, deb, haproxy, layers, source
from bundle.package.commands import run, say
from bundle.target import PROCESSORS
from holdfast.api import release
from holdfast.system.packages import installed_programs, package_files
from holdfast.system.packages.package_files import ReleaseManifest

_BLOCK_BYTES = 4096


@contextlib.contextmanager
def assembled(
    architecture: str, sources: Path | None = None, *, update: bool = False, bundled: str = ""
) -> Iterator[tuple[Path, ReleaseManifest]]:
    """Yield a temporary directory with a release, and the manifest for `deb.write`.

    Only Holdfast's own source files may be modified, because the rest are hard links into the
    cache. `sources` and `update` are as in `layers.unpacked`. In a product-only bundle, `bundled`
    is the name of its release.
    """
    own = package_files.own_architecture()
    if own not in PROCESSORS:
        raise BundleError(f"Holdfast supports {' and '.join(PROCESSORS)}, but this is {own}")
    with layers.locked() as scratch:
        roots = {
            each: layers.unpacked(each, sources, update=update) for each in {own, architecture}
        }
        tree, tools, name = scratch / "release", roots[own], bundled
        debian = layers.debian(architecture, roots[architecture], tools)
        try:
            proxy = layers.included_haproxy(architecture, sources, tools, update=update)
        except BundleError as error:
            if not (bundled or sources):
                raise
            # A private mirror may have only Debian 12.
            say(f"leaving out HAProxy, so gateways need the machine's own: {error.reason}")
            proxy = None
        if bundled:
            shutil.copytree(ROOT / source.BUNDLED, tree)
        else:
            name = source.write(tree, _versions(debian, proxy))
        for path in tree.rglob("*"):
            path.chmod(0o755 if path.is_dir() or path.parent == tree / "bin" else 0o644)
        for layer in filter(None, (debian, proxy, layers.dependencies(architecture, tools))):
            run("cp", "--archive", "--link", "--no-target-directory", layer, tree)
        run(*layers.python(tools), bytecode.__file__, tree, layers.CACHE / "bytecode")
        blocks = sum(1 + path.stat().st_size // _BLOCK_BYTES for path in deb.files(tree))
        manifest = ReleaseManifest(
            name,
            name.rpartition("-")[0],
            release.KNOWN,
            architecture,
            deb.depends(),
            blocks * _BLOCK_BYTES,
            package_files.INSTALLER,
        )
        yield tree, manifest


def _versions(debian: Path, proxy: Path | None) -> str:
    """Return what the layers from Debian contribute to a release's name."""
    text = (debian / layers.VERSIONS).read_text()
    if proxy:
        files = proxy / haproxy.FILES
        # With the month, a new build can replace one that counts as old, even if nothing changed.
        month = (files / installed_programs.FETCHED_FILE).read_text().rpartition("-")[0]
        text += (files / haproxy.VERSIONS).read_text() + month
    # Debian numbers the rebuilds of a package for each architecture, as in "0.14.0-1+b5".
    return re.sub(r"\+b\d+", "", text)
