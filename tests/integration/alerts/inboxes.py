"""A mail server and a webhook that receive a real cluster's alerts."""

from __future__ import annotations

import contextlib
from collections.abc import Collection, Iterator
from dataclasses import dataclass

from tests.support.alert_sinks import MailSink, ReceivedAlert, WebhookSink
from tests.support.cluster import Cluster
from tests.support.waiting import until

FIRING, RESOLVED = "firing", "resolved"
WAIT_S = 360


def path_of(alert: ReceivedAlert) -> str:
    """Return the object of a webhook's alert, as `why -A` names it."""
    fields = alert.fields
    return f"{fields['namespace']}/{fields['kind'].lower()}/{fields['name']}".removeprefix("/")


@dataclass
class AlertInboxes:
    """Two receivers of the same alerts."""

    lab: Cluster
    mail: MailSink
    webhook: WebhookSink

    def paths(self, status: str) -> list[str]:
        """Return the object of each notification with this status, sorted."""
        return sorted(path_of(alert) for alert in self.webhook.received if alert.status == status)

    def wait_for(self, status: str, paths: Collection[str]) -> None:
        """Wait until both receivers have a notification about each of these objects."""

        def has_all() -> bool:
            is_mailed = len(self.mail.received) >= len(self.webhook.received)
            return is_mailed and set(self.paths(status)).issuperset(paths)

        try:
            until(has_all, f"the alerts are {status}", WAIT_S, poll_s=1)
        except AssertionError as error:
            error.add_note(f"missing: {set(paths).difference(self.paths(status))}")
            error.add_note(self.lab.holdfast("why", "-A"))
            raise


@contextlib.contextmanager
def inboxes(lab: Cluster, *flags: str) -> Iterator[AlertInboxes]:
    """Yield receivers on the cluster's loopback address. `alerts add` gets the flags."""
    with lab.home.entered():
        mail, webhook = MailSink("127.0.0.1"), WebhookSink("127.0.0.1")
    with mail, webhook:
        for name, url in (("mail", mail.url), ("webhook", webhook.url)):
            lab.holdfast("alerts", "add", url, "--name", name, "--no-test", *flags)
        yield AlertInboxes(lab, mail, webhook)
