"""What the leader and a sender say to each other, as lines of JSON on standard input and output.

1. The leader writes a `SendOrder`.
2. The sender loads its libraries, checks the URL, and answers with a `SendResult`.
3. The leader confirms that it still leads and writes an empty line, or else ends the sender.
4. The sender delivers, and answers with another `SendResult`.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import json
from dataclasses import dataclass

START_TIMEOUT_S = 60
SEND_TIMEOUT_S = 20
"""The time limits of the steps 2 and 4."""


@dataclass(frozen=True)
class AlertNotification:
    """One message, in plain text."""

    alert: str
    """The alert's UID, which its two notifications share."""
    status: str
    """One of "firing", "resolved" and "test"."""
    title: str
    text: str
    fields: dict[str, str]
    """The same facts for programs."""

    @property
    def id(self) -> str:
        """It is the same in every attempt, by any leader."""
        return f"{self.alert}-{self.status}"


@dataclass(frozen=True)
class AddressPolicy:
    """The exceptions, as ranges or addresses, to the rule that teams reach public addresses."""

    allowed: list[str]
    denied: list[str]


@dataclass(frozen=True, repr=False)
class SendOrder:
    """What to send, and where."""

    url: str
    notification: AlertNotification | None
    """None for a heartbeat."""
    policy: AddressPolicy | None = None
    """None for an administrator's URL, which is not restricted."""

    @classmethod
    def decode(cls, line: str) -> SendOrder:
        """Return the order in a line."""
        tree = json.loads(line)
        notification = tree["notification"] and AlertNotification(**tree["notification"])
        return cls(tree["url"], notification, tree["policy"] and AddressPolicy(**tree["policy"]))


@dataclass(frozen=True)
class SendResult:
    """The outcome of a step."""

    error: str = ""
    """What went wrong. It quotes neither the URL nor the server, which might repeat the URL."""
    service: str = ""
    """The kind of destination, as a DNS label."""
    is_accepted: bool = False
    """Whether any recipient has the message, so that it must not be sent again."""


class SendError(Exception):
    """The message is for `SendResult.error`."""
