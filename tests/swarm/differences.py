"""The differences from Swarm that the suite meets. The manual lists each of them."""

from __future__ import annotations

from tests.swarm.stacks import DrawnStack

STARTS_FIRST = "Without `order`, replicas that can run side by side start first."
KEEPS_DATA = "A replica stays with its local volume."
DIFFERENCES = (STARTS_FIRST, KEEPS_DATA)


def explain(stack: DrawnStack, subject: str, swarm: str | None, holdfast: str | None) -> str:
    """Return the difference that accounts for two values of a fact, or ""."""
    service = next(each for each in stack.services if subject.startswith(f"{each.name}, "))
    step, _, fact = subject.partition(", ")[2].partition(": ")
    if fact == "keeps its data" and (swarm, holdfast) == ("False", "True"):
        return KEEPS_DATA
    has_slots = (
        service.is_global or "Task.Slot" in str(service.keys) or "Task.Name" in str(service.keys)
    )
    must_take_turns = has_slots or "max_replicas_per_node" in service.deploy["placement"]
    if step != "update" or "order" in service.deploy["update_config"] or must_take_turns:
        return ""
    is_order = (fact, swarm, holdfast) == ("order", "stop-first", "start-first")
    return STARTS_FIRST if is_order or (fact, holdfast) == ("stops at once", None) else ""
