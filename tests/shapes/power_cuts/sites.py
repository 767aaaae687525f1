"""A deployed project with its team and its customers: a drawn one, or the Laravel stack."""

from __future__ import annotations

import contextlib
import json
import shutil
import time
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Any

from tests.integration.stacks import images as stack_images
from tests.shapes import projects
from tests.shapes.power_cuts import checks, customers
from tests.shapes.power_cuts.checks import SITE, OutageSample, ProjectParts
from tests.shapes.power_cuts.containers import ServiceContainer
from tests.shapes.power_cuts.lab import GrowingCluster
from tests.shapes.teams import TeamAccount
from tests.shapes.tracker import QueueOnlyTracker, tracking

RESTART_S = 10.0
"""How long a service that recycles itself may be without a container."""
_TIMEOUT = "--timeout=14m"
"""All teams deploy to one machine at once."""
_LARAVEL = ProjectParts(
    needs={
        SITE: ("web", "app", "db"),
        "web": ("app", "db"),
        **dict.fromkeys(("app", "worker", "scheduler"), ("db",)),
        "db": (),
    },
    start_s=90,
    stores=("rows", "uploads"),
    recycling=("worker",),
)


class DeployedSite:
    """A project that serves. Get one from `drawn` or `laravel`."""

    def __init__(
        self,
        cluster: GrowingCluster,
        account: TeamAccount,
        parts: ProjectParts,
        shop: customers.Shopping,
    ) -> None:
        self._cluster, self.account, self.parts = cluster, account, parts
        self.name = account.namespace
        self.customers = customers.SiteCustomers(cluster.home, account.host, cluster.gateways, shop)

    def status(self) -> dict[str, Any]:
        """Return what `app status` tells the team."""
        return json.loads(self.account.holdfast("app", "status", "-o", "json").require_success())

    def samples(self, origin: float) -> checks.Samples:
        """Return the samples since `origin`, with times that count from it."""
        earliest = origin - customers.REQUEST_S  # That is the first request that a cut can fail.
        visits = (each for each in self.customers.samples if each.at > earliest)
        samples = {SITE: [OutageSample(each.at - origin, each.failure) for each in visits]}
        history = [each for each in self._cluster.census.history if each[0] > earliest]
        for service in self.parts.needs.keys() - {SITE}:
            grace_s, seen_at = RESTART_S * (service in self.parts.recycling), earliest
            samples[service] = []
            for at, containers in history:
                if any((c.namespace, c.service) == (self.name, service) for c in containers):
                    seen_at = at
                if at > origin and not seen_at < at <= seen_at + grace_s:
                    failure = "" if at == seen_at else "no container runs"
                    samples[service].append(OutageSample(at - origin, failure))
        return samples

    def is_steady(self) -> bool:
        """Return whether the site and all services have worked for a while."""
        samples = self.samples(time.time() - checks.STEADY_S)
        return all(checks.is_steady(each, checks.STEADY_S) for each in samples.values())

    def has_moved(self, since: float) -> bool:
        """Return whether a pod has come or gone. A recycling service's pod may have paused."""
        counts = [self._own(found) for at, found in self._cluster.census.history if at > since]
        changed = set().union(*counts) - set.intersection(*counts)
        paused = {each for each in changed if each.service in self.parts.recycling}
        return changed != paused or len(paused) > len({each.service for each in paused})

    def losses(self) -> list[str]:
        """Return a violation for each store that lacks a confirmed order."""
        found, orders = [], [*self.customers.orders]
        for store in self.parts.stores:
            try:
                found += checks.lost(store, orders, self.customers.stored(store))
            except customers.VisitFailedError as error:
                found.append(f"the {store} cannot be read: {error}")
        return found

    def write_report(self, folder: Path, summary: list[str]) -> None:
        """Keep the commands, the failed visits and the containers that came and went."""
        events, before = [each for each in self.customers.samples if each.failure], set()
        for at, containers in self._cluster.census.history:
            now = self._own(containers)
            events += ((at, f"{each.pod} runs on {each.machine}") for each in now - before)
            events += ((at, f"{each.pod} is gone from {each.machine}") for each in before - now)
            before = now
        self.account.write_report(folder, summary, [*events, *self._cluster.log])

    def _own(self, containers: frozenset[ServiceContainer]) -> set[ServiceContainer]:
        return {each for each in containers if each.namespace == self.name}


def parts_of(shape: projects.ProjectShape) -> ProjectParts:
    """Return what the team of a drawn project knows about it."""
    database = ("db",) if shape.has_database_server else ()
    serving = (*(("nginx",) if shape.front else ()), "web", *database)
    others = {
        "worker": shape.worker,
        "scheduler": shape.scheduler,
        "backup": shape.backup,
        "certbot": shape.front == "https",
    }
    services = (*serving, *(name for name, exists in others.items() if exists))
    stores = {"rows": shape.database, "uploads": shape.has_uploads}
    clients = {"nginx": ("web", *database), "web": database, "worker": database}
    return ProjectParts(
        needs={SITE: serving} | {name: clients.get(name, ()) for name in services},
        start_s=30,
        stores=[name for name, exists in stores.items() if exists],
        recycling=("worker",) if shape.worker == "recycling" else (),
    )


@contextlib.contextmanager
def drawn(cluster: GrowingCluster, seed: int) -> Iterator[DeployedSite]:
    """Deploy the first release of a seed's project, and serve its queue during the block."""
    shape, releases = projects.draw(seed)
    account = TeamAccount(cluster.shared, f"seed-{seed}")
    with tracking(cluster.home, cluster.machines.lan.own_address, QueueOnlyTracker) as tracker:
        account.join("nginx" if shape.front else "web")
        account.commit(shape, releases[0], tracker.address)
        account.holdfast("deploy", "--host", account.host, _TIMEOUT).require_success()
        yield DeployedSite(cluster, account, parts_of(shape), partial(customers.shop_drawn, shape))


@contextlib.contextmanager
def laravel(cluster: GrowingCluster) -> Iterator[DeployedSite]:
    """Deploy the Laravel stack from its unchanged files."""
    stack_images.prepare("laravel")
    for archive in stack_images.database_archive("laravel"), stack_images.proxy_archive("laravel"):
        cluster.shared.administer("image", "import", str(archive))
    account = TeamAccount(cluster.shared, "laravel")
    account.builder = stack_images.builder_environment(account.home / "buildah")
    account.join("web")
    shutil.copytree(stack_images.FOLDERS["laravel"], account.folder, dirs_exist_ok=True)
    (account.folder / ".env").write_text("POSTGRES_PASSWORD=of-the-database\n")
    account.holdfast("deploy", "-f", "compose.yaml", _TIMEOUT).require_success()
    yield DeployedSite(cluster, account, _LARAVEL, customers.shop_laravel)
