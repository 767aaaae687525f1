"""Test that a Secret in a command that cannot start reaches no reader and no receiver."""

from __future__ import annotations

import pytest

from tests.integration.alerts.inboxes import FIRING, inboxes
from tests.support.cluster import started_cluster

pytestmark = [pytest.mark.integration, pytest.mark.timeout(600)]

MANIFESTS = """
apiVersion: v1
kind: Secret
metadata: {name: db}
stringData: {DATABASE_URL: "postgres://app:hush-in-url@db/app", OTHER: hush-by-itself}
---
apiVersion: v1
kind: Pod
metadata: {name: web}
spec:
  containers:
    - name: web
      image: localhost/holdfast-demo:1
      envFrom: [{secretRef: {name: db}}]
      command: ["server --database $(DATABASE_URL) $(OTHER)"]
"""


def test_a_runtimes_error_quotes_no_secret() -> None:
    with started_cluster() as lab:
        lab.holdfast("alerts", "configure", "--fire-after=1s")
        lab.apply(MANIFESTS)
        with inboxes(lab) as received:
            received.wait_for(FIRING, ["default/pod/web"])
        texts = [str(received.webhook.received), str(received.mail.received)]
        for command in ("get pod/web", "get events", "trace pod/web"):
            texts.append(lab.holdfast(*command.split(), "-o", "json"))
        for text in (*texts, lab.holdfast("why", "pod/web")):
            assert "--database [redacted]" in text and "hush" not in text, text
