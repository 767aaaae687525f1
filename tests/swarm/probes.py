"""The image of generated stacks, and the server through which the suite sees their containers.

A container connects to that server when it starts, and runs the lines that it gets. The connection
lasts as long as the container does, so starts and ends are timed by one clock, in the same way
under both engines.
"""

from __future__ import annotations

import contextlib
import queue
import socket
import threading
import time
from collections.abc import Iterator

from tests.machines.namespaces import Namespace
from tests.support.busybox import static_busybox
from tests.support.cluster import NODE_ADDRESS
from tests.support.image_archives import SavedImage, TarEntry, saved, tar

IMAGE = "localhost/stack-probe:1"
ADDRESS, PORT = NODE_ADDRESS, 8099
"""The server's address, which exists only in the suite's network namespaces."""
ANSWER_S = 60.0
# It takes a second to stop, so that a successor which does not wait for that is noticed.
_SCRIPT = b"""#!/bin/sh
trap 'echo stopping; sleep 1; exit 0' TERM
if [ -n "$OWNER" ]; then echo "$OWNER" >>/data/owners; fi
echo "$STACK|$SERVICE|$VERSION|$NODE|$(hostname)|$(hostname -i)|$OWNER|$DRAWN"
while read -r line; do
  case $line in exit*) eval "$line" ;; esac
  echo "=$(eval "$line" 2>&1 | tr '\\n' '|')"
done
"""


def variables(stack: str, service: str, version: int) -> dict[str, str]:
    """Return the variables by which a container introduces itself."""
    own = {"STACK": stack, "SERVICE": service, "VERSION": str(version)}
    return own | {"NODE": "{{.Node.Hostname}}"}


def archive() -> bytes:
    """Return the image in the format of `docker save`."""
    layer = tar(
        [
            *map(TarEntry, ("bin", "data", "etc")),
            TarEntry("bin/busybox", static_busybox().read_bytes()),
            *(TarEntry(f"bin/{applet}", link="busybox") for applet in ("sh", "nc")),
            TarEntry("bin/probe", _SCRIPT),
        ]
    )
    settings = {"Cmd": ["nc", ADDRESS, str(PORT), "-e", "/bin/probe"], "Env": ["PATH=/bin"]}
    return saved([SavedImage(IMAGE, settings, [layer])])


class ProbedContainer:
    """One run of a container. Its times are those of `time.monotonic`."""

    def __init__(self, connection: socket.socket, greeting: str, started_at: float) -> None:
        self.stack, self.service, version, self.node, *rest = greeting.split("|")
        self.hostname, self.address, self.owner, self.drawn = rest
        self.version, self.started_at = int(version), started_at
        self.stopping_at: float | None = None
        self.ended_at: float | None = None
        self.answers: queue.Queue[str] = queue.Queue()
        self._connection = connection

    def send(self, line: str) -> None:
        """Run a line of shell without waiting."""
        self._connection.sendall(f"{line}\n".encode())

    def ask(self, line: str) -> list[str]:
        """Run a line of shell, and return the lines of its output."""
        self.send(line)
        return self.answers.get(timeout=ANSWER_S).split("|")[:-1]


class ProbeServer:
    """Knows all containers that have ever started."""

    def __init__(self, listener: socket.socket) -> None:
        self._listener = listener
        self._containers: list[ProbedContainer] = []

    def containers(self, stack: str, service: str) -> list[ProbedContainer]:
        """Return all runs of a service, in the order of their starts."""
        found = (
            each for each in self._containers if (each.stack, each.service) == (stack, service)
        )
        return sorted(found, key=lambda each: each.started_at)

    def running(self, stack: str, service: str) -> list[ProbedContainer]:
        """Return the runs that have not ended."""
        return [each for each in self.containers(stack, service) if each.ended_at is None]

    def serve(self) -> None:
        """Accept containers until the listener is shut down."""
        with contextlib.suppress(OSError):
            while True:
                arguments = self._listener.accept()[0], time.monotonic()
                threading.Thread(target=self._follow, args=arguments, daemon=True).start()

    def _follow(self, connection: socket.socket, started_at: float) -> None:
        with connection, connection.makefile() as lines:
            if not (greeting := lines.readline().rstrip("\n")):
                return
            container = ProbedContainer(connection, greeting, started_at)
            self._containers.append(container)
            with contextlib.suppress(OSError):
                for line in lines:
                    if line.startswith("="):
                        container.answers.put(line[1:].rstrip("\n"))
                    elif line == "stopping\n":
                        container.stopping_at = time.monotonic()
            container.ended_at = time.monotonic()


@contextlib.contextmanager
def serving(home: Namespace) -> Iterator[ProbeServer]:
    """Yield a server in a namespace that has `ADDRESS`."""
    with home.call(lambda: socket.create_server((ADDRESS, PORT))) as listener:
        server = ProbeServer(listener)
        thread = threading.Thread(target=server.serve)
        thread.start()
        try:
            yield server
        finally:
            listener.shutdown(socket.SHUT_RDWR)
            thread.join()
