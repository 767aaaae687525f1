"""What the visitor and the pod of one case behind one proxy share, and what they observe."""

from __future__ import annotations

import asyncio
import random
from dataclasses import dataclass, field

from tests.integration.visitors.cases import BODY_BYTES, Case

WARM_UP_PATH = "/warm-up"
_TEXT = random.Random(0).randbytes(max(BODY_BYTES.values())).hex().encode()


@dataclass
class Visit:
    case: Case
    name: str
    """Names its own host, path and Service, so that it shares no connection with another case."""
    is_reference: bool
    """Whether the proxy is nginx."""
    changed: asyncio.Event
    """Set when the batch's change has been made."""
    paused: asyncio.Event = field(default_factory=asyncio.Event)
    """Set when the request has reached the point at which the change is to happen."""
    responded: asyncio.Event = field(default_factory=asyncio.Event)
    """Set when the visitor has the response's headers, or has given up."""
    has_begun: bool = False
    """Whether the warm-up is over."""
    status: int = 0
    ending: str = "hangs"
    """Or "whole", "cut" (visibly), "damaged" (it looks whole, but is not) or "left"."""
    runs: int = 0
    """How often the application has got the request's headers."""
    has_damaged_upload: bool = False
    """Whether the application has got a body that looked whole, but was not."""
    stalled_connections: int = 0
    """On how many connections the application has not learned that the request is over."""

    @property
    def host(self) -> str:
        return f"{self.name}.site.localhost"

    @property
    def path(self) -> str:
        return f"/{self.name}"

    @property
    def upload(self) -> bytes:
        return _TEXT[: BODY_BYTES[self.case.body]]

    @property
    def download(self) -> bytes:
        """Return the response's body. A reset must not overtake it in the pod's own socket."""
        return _TEXT[: 3000 if self.case.pod.moment in ("end", "early") else 50_000]

    @property
    def idle_connections(self) -> int:
        """Return how many the warm-up leaves in the pool, which is enough to use up all retries."""
        return 4 if self.case.pod.moment == "reuse" else int(self.case.connection != "new")

    @property
    def saw(self) -> str:
        if self.ending in ("left", "hangs"):
            return self.ending
        return f"{self.status} {self.ending}".removesuffix(" whole") if self.status else "nothing"

    @property
    def has_failed(self) -> bool:
        """Return whether the visitor has seen a failure."""
        return self.status >= 500 or self.ending == "cut"

    async def pause(self) -> None:
        """Wait for the change."""
        self.paused.set()
        if self.case.change != "none":
            await self.changed.wait()


class DrainingReader(asyncio.StreamReader):
    """Returns the bytes that arrived before a reset, as a socket does and asyncio does not."""

    was_reset = False

    def set_exception(self, exc: Exception) -> None:
        self.was_reset = True
        self.feed_eof()
