"""Drills of what only the control nodes can see: a dead webhook, and a member that falls behind."""

from __future__ import annotations

import pytest

from tests.integration.drills.drill import Drill, DrillOutcome
from tests.support.alert_sinks import WebhookSink
from tests.support.installed_cluster import FIRST
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(1800)]

LEFT_BEHIND = """
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata: {name: left-behind}
webhooks:
  - name: policy.example.com
    admissionReviewVersions: [v1]
    sideEffects: None
    clientConfig: {service: {namespace: operator, name: gone}}
    rules: [{apiGroups: ["*"], apiVersions: ["*"], operations: ["*"], resources: ["*/*"]}]
"""


def test_a_fail_closed_webhook_is_left_behind(single: Drill) -> None:
    cluster, single.is_reusable = single.cluster, False
    with cluster.machines.lan.namespace("lan").entered():
        sink = WebhookSink(f"{cluster.addresses[FIRST].rpartition('.')[0]}.1")
    with sink:
        cluster.holdfast("alerts", "configure", "--fire-after=10s", "--resolve-after=10s")
        cluster.holdfast("alerts", "add", "--no-test", stdin=sink.url)
        cluster.apply(LEFT_BEHIND)
        single.wait_for_report("WebhookFailing")
        assert "left-behind" in single.type(FIRST, "holdfast why -A")
        until(lambda: bool(sink.received), "the alert", poll_s=1)
        outcome = single.recover(["validatingwebhookconfigurations.*/left-behind"])
        assert outcome is DrillOutcome.CURED
        until(lambda: len(sink.received) > 1, "the resolution", poll_s=1)
    sent = [(alert.status, alert.fields["name"]) for alert in sink.received]
    assert sent == [("firing", "left-behind"), ("resolved", "left-behind")]
    assert single.taken[0].commands[0] in sink.received[0].fields["command"]


def test_a_member_runs_but_does_not_replicate(drill: Drill) -> None:
    cluster, name = drill.cluster, "control-3"
    cluster.holdfast("member", "transfer", FIRST)
    rule = ("INPUT", "-p", "tcp", "--dport", "6447", "-j", "DROP")
    cluster.run(name, "iptables", "-I", *rule)
    report = drill.wait_for_report("MemberNotReplicating")
    assert [item.subject for item in drill.reports()] == [f"cluster/{name}"]
    assert report.steps[0].machine == name
    assert report.cause in cluster.attempt(FIRST, "holdfast", "check").stdout
    cluster.run(name, "iptables", "-D", *rule)
    drill.wait_until_well()


def test_a_member_is_stopped(drill: Drill) -> None:
    drill.cluster.run("control-3", "systemctl", "stop", "holdfast-control")
    assert drill.recover(["*/control-3"]) is DrillOutcome.CURED
