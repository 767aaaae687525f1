"""Build an installation bundle: one file that installs Holdfast, with or without internet access.

`bin/bundle` writes a tar archive named holdfast-RELEASE[-DISTRIBUTION-ARCHITECTURE].tar:

    manifest.json       see `archive.Manifest`

An offline bundle also has:

    holdfast.deb        the Debian package
    debs/               an apt repository with HAProxy, restic and the package's dependencies, for
                        `deb [trusted=yes] file:DIR/debs ./`

A product-only bundle has instead:

    build               `sh DIR/build` writes DIR/holdfast.deb on a target machine
    release/            Holdfast's own files in the package
    bundle/, ...        the parts of the checkout that `build` needs
"""

from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
"""The checkout, or the unpacked product-only bundle."""


class BundleError(Exception):
    """The bundle cannot be built. The message says why, and what to do about it."""

    def __init__(self, reason: str, flag_hint: str = "") -> None:
        super().__init__(f"{reason} ({flag_hint})" if flag_hint else reason)
        self.reason = reason
        """The message without advice about flags, which the script `build` does not have."""
