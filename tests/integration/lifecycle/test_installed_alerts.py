"""The packaged Python sends alerts from inside the control node's hardened unit."""

from __future__ import annotations

import pytest

from tests.support.alert_sinks import TOKEN, MailSink, WebhookSink
from tests.support.installed_cluster import FIRST, InstalledCluster

pytestmark = [pytest.mark.integration, pytest.mark.timeout(1200)]


def test_mail_and_a_teams_webhook_are_reached(cluster: InstalledCluster) -> None:
    bridge = f"{cluster.addresses[FIRST].rpartition('.')[0]}.1"
    with cluster.machines.lan.namespace("lan").entered():
        mail, hook = MailSink(bridge), WebhookSink(bridge)
    with mail, hook:
        cluster.holdfast("alerts", "add", stdin=mail.url)
        assert "--allow-cidr" in cluster.refused("alerts", "add", "-n", "default", stdin=hook.url)
        cluster.holdfast("alerts", "configure", f"--allow-cidr={bridge.removesuffix('1')}0/24")
        cluster.holdfast("alerts", "add", "-n", "default", stdin=hook.url)
        assert len(mail.with_status("test")) == len(hook.with_status("test")) == 1
        cluster.holdfast("alerts", "remove", "mail")
        cluster.holdfast("alerts", "remove", "webhook", "-n", "default")
    for name in cluster.names:
        assert TOKEN not in cluster.run(name, "journalctl", "-u", "holdfast-control")
