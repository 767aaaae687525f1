"""Entry point of a product-only bundle's script `build`, which runs on the target machine.

This module and all that it imports must work with only the standard library of Python 3.10.
Progress goes to standard output, so that standard error has only the reason for a failure.
"""

from __future__ import annotations

import contextlib
import json
import sys

from bundle import ROOT, BundleError, archive
from bundle.package import assembly, deb
from holdfast.system.packages import package_files


def main() -> None:
    """Build the package in the unpacked bundle, under the release name in its manifest."""
    try:
        bundled = archive.Manifest(**json.loads((ROOT / package_files.MANIFEST).read_text()))
        release = assembly.assembled(package_files.own_architecture(), bundled=bundled.release)
        with contextlib.redirect_stderr(sys.stdout), release as (tree, manifest):
            package = deb.write(tree, manifest, ROOT, fast=True, changed_at=bundled.changed_at)
            package.replace(ROOT / archive.PACKAGE)
    except (BundleError, OSError) as error:
        reason = error.reason if isinstance(error, BundleError) else str(error)
        sys.exit(f"Cannot build Holdfast's package: {' '.join(reason.split())}")


if __name__ == "__main__":
    main()
