"""Run the manifests in examples/ as a reader would, with the commands in their comments.

`lab` is the test cluster in which the commands run.
"""

from __future__ import annotations

import re

from tests.machines.light import public_images
from tests.machines.namespaces import ROOT
from tests.support.cluster import Cluster
from tests.support.waiting import until

REQUEST = re.compile(r"^curl | -- wget ")
"""Matches a command line that sends one HTTP request."""


def run_example(cluster: Cluster, example: str) -> dict[str, str]:
    """Apply an example, run the commands in its comments, and return the output of each."""
    text = (ROOT / "examples" / example).read_text()
    (apply,) = re.findall(r"`(holdfast apply .*)`", text)
    commands = (apply, *re.findall(r"^#   (.*)", text, re.MULTILINE))
    return {line: command(cluster, line) for line in commands}


def command(cluster: Cluster, line: str) -> str:
    """Run a shell command that must succeed, and return its output.

    An HTTP request is repeated until it returns a page. No command waits until packet rules and DNS
    have caught up, or until a server without a readiness probe listens.
    """
    argv = ("bash", "-euo", "pipefail", "-c", f'PATH="{ROOT}/.venv/bin:$PATH"\n{line}')
    if not REQUEST.search(line):
        return cluster.run(*argv)
    page = ""

    def has_page() -> bool:
        nonlocal page
        result = cluster.attempt(*argv)
        page = result.stdout
        return result.returncode == 0 and bool(page)

    until(has_page, f"a page from: {line}")
    return page


def import_images(cluster: Cluster, *names: str) -> None:
    """Import locally built substitutes for the public images `names` on every node."""
    for name in names:
        archive = public_images.archive(name)
        for node in (cluster.data_dir / "nodes").iterdir():
            cluster.holdfast("image", "--node", node.name, "import", str(archive))
