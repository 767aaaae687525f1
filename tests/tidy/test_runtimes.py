"""Only runtime/, the installers and the image store name a container runtime, even in comments."""

from __future__ import annotations

import re

from tests.tidy.source import product

NAME = re.compile(
    r"(?<![a-zA-Z])(containerd|cri[-_]?o|runc|crun|conmon|ctr)(?![a-z])"
    r"|Containerd|Crio|CONTAINERD|CRI[-_]?O(?![A-Z])"
)
INSTALLERS = (
    "system/packages/outside_programs.py",  # The packages that a machine gets.
    "cli/features/machines/",  # `init` and `join` set up the distribution's runtime.
    "cli/cluster/",  # `up` and `down` start and stop a private runtime for each node.
    "cli/commands/down.py",
    "cli/commands/up.py",
)
IMAGE_STORE = (
    "control/features/images/engine.py",  # It stores blobs, whichever runtime the nodes have.
    "api/features/images/oci.py",  # Annotations of the archive format.
)


def test_only_the_runtime_package_names_a_runtime() -> None:
    found = [
        f"{source.path}: {match[0]}"
        for source in product()
        if not str(source.path).startswith(("runtime/", *INSTALLERS, *IMAGE_STORE))
        for match in NAME.finditer(source.text)
    ]
    assert not found, 'write "the runtime", or use runtime/traits.py or runtime/endpoints.py'
