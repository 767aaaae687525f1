"""Test that the health functions of release 0.2.0 still give their answers."""

from __future__ import annotations

from holdfast._compat import removed_health as old
from holdfast.api.rpc.v1.resources_pb2 import WaitTarget
from holdfast.api.volumemoves.v1.volumemoves_pb2 import VolumeMove
from holdfast.control.planning.diagnosis.context import DiagnosisContext
from tests.control.planning.test_overview import CRASHING, DEPLOYMENTS, add_service, with_web


async def test_the_old_functions_read_the_rules() -> None:
    world = await with_web(CRASHING, 1)
    await add_service(world, "lonely", "none")
    context = old.ReadinessContext(DiagnosisContext(world.cache, world.now + 20), 60, 0, 0)
    (web,), (pod,) = world.cache.list(DEPLOYMENTS), world.cache.list("pods")
    expected = ("failed", f"pod {pod.key.name}: {old.describe_pod(context, pod)}", pod.key.name)
    assert old.evaluate(context, web) == expected
    assert old.evaluate_target(context, WaitTarget(**web.key._asdict())) == expected
    assert old.workload_fault(context, web, has_changing_pods=True) is None
    lonely = world.cache.get("services", "default", "lonely")
    assert "matches no pod" in old.service_fault(context, lonely, ())
    assert old.node_state(world.cache.list("nodes")[0].message, world.now) == (
        "Healthy",
        "Ready",
        0,
    )
    assert old.move_fault(VolumeMove(status={"phase": "Failed", "message": "full"}), 0) == "full"
    assert old.from_status({}, 1, "Complete") == ("in progress", "it is not Complete yet", "")
