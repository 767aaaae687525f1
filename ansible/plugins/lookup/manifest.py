"""Read the manifest of a bundle with `lookup('holdfast.cluster.manifest', PATH)`."""

from __future__ import annotations

import json
import tarfile
from pathlib import Path
from typing import BinaryIO

from ansible.errors import AnsibleError
from ansible.plugins.lookup import LookupBase

DOCUMENTATION = r"""
name: manifest
short_description: Read the manifest of a bundle
description:
  - Reads manifest.json from bundles built by C(bin/bundle).
  - For a Debian package built by C(bin/package), returns the same fields.
options:
  _terms:
    description: Paths of bundles on the Ansible controller.
    required: true
author: The Holdfast maintainers (@holdfast)
"""

EXAMPLES = r"""
- name: Print the release that a bundle contains
  ansible.builtin.debug:
    msg: "{{ lookup('holdfast.cluster.manifest', holdfast_bundle).release }}"
"""

RETURN = r"""
_raw:
  description: The manifest of each bundle.
  type: list
  elements: dict
"""


def package_manifest(file: BinaryIO) -> dict[str, object]:
    """Read a package's manifest from its control file. `file` is past the magic of deb(5)."""
    file.read(60 + 4 + 60)  # The member debian-binary, and the header of control.tar.gz.
    with tarfile.open(fileobj=file, mode="r|gz") as tar:
        for member in tar:
            if member.name == "./control":
                field = tar.extractfile(member).read().partition(b"\nHoldfast-Manifest: ")[2]
                return json.loads(field.partition(b"\n")[0])
    raise KeyError("control")


class LookupModule(LookupBase):
    """The entry point through which Ansible loads the lookup."""

    def run(self, terms, variables=None, **_options):  # noqa: ARG002
        """Return the manifest of each bundle path in `terms`."""
        return [self._read(str(path)) for path in terms]

    def _read(self, path: str) -> dict[str, object]:
        try:
            with Path(path).open("rb") as package:
                if package.read(8) == b"!<arch>\n":
                    return package_manifest(package)
            with tarfile.open(path) as tar:
                file = tar.extractfile("manifest.json")
                assert file is not None
                return json.load(file)
        except (OSError, KeyError, ValueError, tarfile.TarError) as error:
            raise AnsibleError(f"{path} is not a Holdfast bundle or package: {error}") from None
