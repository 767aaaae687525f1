"""The runner finishes a deferred reconcile in a thread, while other keys go on (I18)."""

import threading

from holdfast.control.controllers import updates
from holdfast.control.controllers.reconcile import Decision, own_key
from tests.support.async_waiting import until
from tests.support.controller_runner import create_config_map, running
from tests.support.world import World


class Marker:
    """Marks each ConfigMap. For "slow" that waits for an event, and for "faulty" it raises."""

    name, interval_s = "marker", 0.0

    def __init__(self):
        self.event_handlers = {"configmaps": own_key}
        self.may_finish = threading.Event()

    def reconcile(self, view, key, _now):
        entry = view.get("configmaps", key.namespace, key.name)

        def mark():
            assert key.name != "faulty" and threading.current_thread() != threading.main_thread()
            if key.name == "slow":
                self.may_finish.wait(30)
            return updates.update_object(entry, lambda each: each.data.update(marked="yes"))

        return Decision(deferred=mark)


async def test_a_slow_or_faulty_computation_holds_up_no_other_key():
    def marked():
        return {each.metadata.name for each in world.all("configmaps") if "marked" in each.data}

    world, marker = await World().boot(), Marker()
    async with running(world, [marker]) as (runner, _):
        for name in ("slow", "faulty", "quick"):
            await create_config_map(world, name)
        await until(lambda: marked() == {"quick"} and runner.counters["marker"].exceptions)
        marker.may_finish.set()
        await until(lambda: marked() == {"quick", "slow"})
