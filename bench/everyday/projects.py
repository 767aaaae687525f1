"""Draw Compose projects from a seed, so that nothing is tuned to one of them.

Of ten services, two are stores, with a volume. The first two stores have a health check. Half of
the others depend on an earlier service. Each is a web server that ends on SIGTERM.
"""

from __future__ import annotations

import random
from dataclasses import dataclass, field
from pathlib import Path

import yaml

from holdfast.runtime.images.builtin import DEMO

USUAL_SERVICES = 10
SERVICES_PER_STORE = 5
CHECKED_STORES = 2
"""The same at each size, because each check starts runc every second, on both engines."""
LOG_LINES = 20
"""How many lines each service prints when it starts."""
_STORES = ("db", "cache", "queue", "search", "files")
_OTHERS = ("web", "api", "worker", "admin", "mail", "auth", "cron", "proxy", "docs", "chat")


@dataclass
class Service:
    """A service that answers HTTP requests on `port` with its `version`."""

    name: str
    port: int
    is_store: bool
    is_checked: bool
    variables: dict[str, str]
    dependencies: list[Service] = field(default_factory=list)
    version: int = 1

    def entry(self) -> dict[str, object]:
        """Return the service as a Compose file has it."""
        script = (
            "trap 'exit 0' TERM; mkdir -p /tmp/www; echo $$VERSION >/tmp/www/index.html; "
            f"httpd -f -p {self.port} -h /tmp/www & seq {LOG_LINES}; wait"
        )
        entry: dict[str, object] = {
            "image": DEMO,
            "command": ["sh", "-c", script],
            "environment": {**self.variables, "VERSION": str(self.version)},
            "expose": [self.port],
            "restart": "unless-stopped",
        }
        if self.is_store:
            entry["volumes"] = [f"{self.name}:/data"]
        if self.is_checked:
            check = ["CMD", "test", "-f", "/tmp/www/index.html"]
            entry["healthcheck"] = {"test": check, "interval": "1s"}
        if self.dependencies:
            entry["depends_on"] = {
                other.name: {"condition": f"service_{'healthy' if other.is_checked else 'started'}"}
                for other in self.dependencies
            }
        return entry


@dataclass
class Project:
    """A project, whose services you may change before you write it again."""

    name: str
    services: list[Service]

    @property
    def stateless(self) -> list[Service]:
        """Return the services that have no volume."""
        return [service for service in self.services if not service.is_store]

    def write(self, directory: Path) -> Path:
        """Write the Compose file into a folder of its own below `directory`, and return it."""
        file = directory / self.name / "compose.yaml"
        file.parent.mkdir(exist_ok=True)
        tree = {
            "name": self.name,
            "services": {service.name: service.entry() for service in self.services},
            "volumes": {service.name: {} for service in self.services if service.is_store},
        }
        file.write_text(yaml.safe_dump(tree))
        return file


def draw(name: str, seed: int, scale: int) -> Project:
    """Return a project of `scale` times the usual size. Its name is part of the seed."""
    rng, count = random.Random(f"{seed} {name}"), USUAL_SERVICES * scale
    services: list[Service] = []
    for number in range(count):
        is_store = number < count // SERVICES_PER_STORE
        variables = {f"SETTING_{i}": rng.randbytes(8).hex() for i in range(rng.randint(0, 8))}
        word = rng.choice(_STORES if is_store else _OTHERS)
        port, is_checked = rng.randint(3000, 9000), number < CHECKED_STORES
        service = Service(f"{word}{number}", port, is_store, is_checked, variables)
        if not is_store and number % 2:
            service.dependencies.append(rng.choice(services))
        services.append(service)
    return Project(name, services)
