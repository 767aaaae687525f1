"""Test ServiceLevelObjectives and Operations through kubectl."""

from __future__ import annotations

import pytest

from tests.cli import objects
from tests.clients.conftest import Kubectl

OBJECTIVE = """apiVersion: holdfast.dev/v1
kind: ServiceLevelObjective
metadata: {name: myservice-sla}
spec:
  percent: 99%
  latency: 200ms
  cost: 3$/h
  selector: {app: myapp}
"""
OPERATION = """apiVersion: holdfast.dev/v1
kind: Operation
metadata: {name: greet}
spec: {podNames: [target], command: [echo, hello]}
"""


@pytest.mark.parametrize("side", ["client", "server"])
def test_an_objective_is_applied_changed_and_listed(kubectl: Kubectl, side: str) -> None:
    scope = ("-n", f"objective-{side}")
    kubectl("create", "namespace", scope[1])
    apply = (*scope, "apply", f"--server-side={side == 'server'}", "-f", "-")
    kubectl(*apply, stdin=OBJECTIVE)
    kubectl(*apply, stdin=OBJECTIVE.replace("99%", "99.9").replace("app:", "tier:"))
    for short_name in ("slo", "sla"):
        assert "99.9" in kubectl(*scope, "get", short_name, "myservice-sla")
    selector = kubectl(*scope, "get", "slo/myservice-sla", "-o", "jsonpath={.spec.selector}")
    assert selector == '{"tier":"myapp"}'
    assert "spec.percent" in kubectl.refused(*apply, stdin=OBJECTIVE.replace("99%", "150"))


@pytest.mark.parametrize("field", ["slo.spec.percent", "operation.spec.parallelism"])
def test_the_fields_are_explained(kubectl: Kubectl, field: str) -> None:
    description = kubectl("explain", field).partition("DESCRIPTION:")[2]
    assert description.strip() not in ("", "<empty>")


def test_kubectl_waits_for_an_operation_and_does_not_repeat_it(kubectl: Kubectl) -> None:
    scope = ("-n", "operated")
    kubectl("create", "namespace", scope[1])
    kubectl.cluster.run("apply", *scope, "--wait", "-f", "-", stdin=objects.pod("target"))
    kubectl(*scope, "apply", "-f", "-", stdin=OPERATION)
    kubectl(*scope, "wait", "operation/greet", "--for=condition=Finished")
    assert "it is hollow" in kubectl(*scope, "get", "operation/greet", "-o", "json")
    assert "unchanged" in kubectl(*scope, "apply", "-f", "-", stdin=OPERATION)
    changed = OPERATION.replace("hello", "again")
    assert "spec" in kubectl.refused(*scope, "apply", "-f", "-", stdin=changed)
