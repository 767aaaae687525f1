"""What the leader and a sender say to each other, as lines of JSON on standard input and output.

1. The leader writes a `SendOrder`.
2. The sender loads its libraries, checks the URL, and answers with a `SendResult`.
3. The leader confirms that it still leads and writes an empty line, or else ends the sender.
4. The sender delivers, and answers with another `SendResult`.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import json
from dataclasses import dataclass, replace

START_TIMEOUT_S = 60
SEND_TIMEOUT_S = 20
"""The time limits of the steps 2 and 4."""
NO_ANSWER = "the server did not answer in time"
NO_ROUTE = "the server cannot be reached"
TIMED_OUT = "the delivery did not finish in time"
"""The errors that a blocked port causes, depending on the number and family of the addresses."""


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


def with_advice(result: SendResult, service: str) -> SendResult:
    """Add the usual cause to the error of a mail server that is silent."""
    if service != "mail" or result.error not in (NO_ANSWER, NO_ROUTE, TIMED_OUT):
        return result
    advice = (
        "many clouds block the mail ports 25, 465 and 587, and mail does not use an HTTP proxy,"
        " so try another port of your mail service, such as 2525, or a receiver that uses HTTPS"
    )
    return replace(result, error=f"{result.error}; {advice}")
