"""The year on booted machines with the package, and the operations that need such machines."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from functools import partial
from pathlib import Path

from holdfast.cli.features.machines.layout import KUBECONFIG
from tests.machines import packages, sets
from tests.support.cluster import HOLDFAST, Cluster
from tests.support.installed_cluster import FIRST, InstalledCluster
from tests.year import operations
from tests.year.operations import MayAffect, OperationVariant
from tests.year.teams import COMMAND_S, YearTeam

NODE, SPARE = "node-1", "node-2"
REPOSITORY = Path("/var/backups")


class InstalledLab(Cluster):
    """A workstation on the network of a control node, a node and a spare machine."""

    def __init__(self, machines: sets.Machines, image: Path) -> None:
        super().__init__(machines.lan.namespace("lan"), machines.directory / "workstation")
        self.installed = InstalledCluster(machines)
        self.gateway = self.installed.addresses[FIRST]
        self.address = f"{self.gateway.rpartition('.')[0]}.1"
        self.releases = [packages.build(), packages.variant("next")]
        """The packages of the release that runs, and of the one to upgrade to."""
        self.broken = packages.variant("next", broken=True)
        self._image = image

    def start(self) -> None:
        """Create the cluster."""
        self.installed.holdfast("init", f"--set=backup_directories={REPOSITORY}")
        self.data_dir.mkdir(mode=0o700)
        config = self.installed.run(FIRST, "cat", str(KUBECONFIG))
        (self.data_dir / KUBECONFIG.name).write_text(config)
        self._import_image(FIRST)
        self.join(NODE)

    def join(self, name: str) -> None:
        """Add a node that has the applications' image."""
        line = self.holdfast("token", "create", "--print-join-command")
        self.installed.holdfast("join", "--token-file=-", on=name, stdin=line)
        self._import_image(name)

    def _import_image(self, name: str) -> None:
        self.run(HOLDFAST, "image", "import", "--node", name, str(self._image), timeout_s=COMMAND_S)


@contextlib.contextmanager
def booted_lab(image: Path) -> Iterator[InstalledLab]:
    """Yield machines that have the package, but no cluster yet."""
    with sets.booted(1, 2, same=True, installed=True) as machines:
        yield InstalledLab(machines, image)


def upgrade(ending: str, team: YearTeam) -> None:
    cluster, releases = team.lab.installed, team.lab.releases
    cluster.holdfast(*cluster.upgrade_to(releases[1]))
    cluster.holdfast("upgrade", ending)
    if ending == "finish":
        releases.reverse()


def upgrade_badly(team: YearTeam) -> None:
    cluster = team.lab.installed
    assert "is back on" in cluster.refused(*cluster.upgrade_to(team.lab.broken))
    cluster.holdfast("upgrade", "rollback")


def reboot(name: str, team: YearTeam) -> None:
    assert "Succeeded" in team.admin.holdfast("reboot", name, "--timeout=6m")


def add_and_remove_node(team: YearTeam) -> None:
    """Let the spare machine join, get the pods of a release because it is empty, and leave."""
    team.lab.join(SPARE)
    operations.release(team)
    team.lab.installed.holdfast("leave", on=SPARE)


_ALL_RESTART = MayAffect.RESTART | MayAffect.BOTH_TEAMS

MACHINE_OPERATIONS = {
    "upgrade": {
        "finished": OperationVariant(partial(upgrade, "finish")),
        "undone": OperationVariant(partial(upgrade, "rollback")),
        "broken": OperationVariant(upgrade_badly),
    },
    # Each database has one replica, and is down while its machine is.
    "reboot": {
        "node": OperationVariant(partial(reboot, NODE), _ALL_RESTART),
        "control": OperationVariant(partial(reboot, FIRST), _ALL_RESTART),
    },
    "join": {"and-leave": OperationVariant(add_and_remove_node, MayAffect.ROLLOUT)},
}
OTHER_OPERATIONS = {
    name: variants
    for name, variants in operations.OPERATIONS.items()
    if name not in ("kill", "restart")  # They act on the processes of `holdfast up`.
    and name not in ("convert", "pool")  # A storage pool needs three nodes.
}
OPERATIONS = MACHINE_OPERATIONS | OTHER_OPERATIONS
