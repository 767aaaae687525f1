"""Allocates each Node's pod CIDRs: a block of each of the cluster's pod ranges.

If a range has no free block, a new Node is accepted without any. Hollow (simulated) nodes need
none, and a real agent reports the problem in its Node's status.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import Any

import holdfast.control.registry.deleted_nodes as deleted_nodes
from holdfast.api.errors import Cause, CauseReason, invalid
from holdfast.control.registry.addresses.pools import AllocationPool
from holdfast.control.registry.addresses.ranges import AddressRanges
from holdfast.control.registry.drafts import RequestContext
from holdfast.control.store.commands import StoreWrite
from holdfast.system.network.ip_families import IpRange, family_of

POD_CIDRS = "~podcidrs"
"""The internal resource whose store keys record the allocated pod CIDRs."""


def block_pool(ranges: AddressRanges, pods: IpRange | None = None) -> AllocationPool:
    """Return the pool of the primary pod range or of `pods`. Blocks are allocated in sequence.

    Only the pool's `choose` method depends on the range. Any pool can look up, take and free any
    block.
    """
    pods = pods or ranges.pods
    prefix = ranges.block_prefix(pods)
    step = 1 << (pods.max_prefixlen - prefix)

    def name(number: int) -> str:
        return f"{pods.network_address + number * step}/{prefix}"

    size = 1 << (prefix - pods.prefixlen)
    return AllocationPool(POD_CIDRS, size, name, ordered=True, sharers=len(ranges.pod_ranges))


def allocate(new: Any, old: Any, context: RequestContext) -> list[StoreWrite]:
    """Allocate pod CIDRs to a new Node (`old` is None), or to an existing one that has none.

    A Node that has them keeps those that an update omits. Returns the writes that allocate them.
    Raises ApiError Invalid if the Node asks for a CIDR that is not a block of a pod range, or is
    taken.
    """
    spec, ranges = new.spec, context.ranges
    old_cidr = "" if old is None else old.spec.podCIDR
    if old_cidr:
        if not spec.podCIDR or spec.podCIDRs == [old_cidr]:
            spec.podCIDR = spec.podCIDR or old_cidr
            spec.podCIDRs[:] = old.spec.podCIDRs
        return []
    owner = f"nodes {new.metadata.name}"
    requested = [spec.podCIDR, *spec.podCIDRs[1:]] if spec.podCIDR else []
    for block in requested:
        _check_requested(new, block, context, owner)
    earlier = deleted_nodes.restore(new, context) if old is None else []
    free = (b for b in earlier if ranges.holds_block(b) and not context.view.get(POD_CIDRS, "", b))
    by_family = {family_of(block): block for block in (*free, *reversed(requested))}
    blocks = []
    for pods in ranges.pod_ranges:
        pool = block_pool(ranges, pods)
        chosen = by_family.get(family_of(pods)) or pool.choose(context, deleted_nodes.TOMBSTONES)
        if chosen is None:
            spec.ClearField("podCIDR")
            spec.ClearField("podCIDRs")
            return []
        blocks.append(chosen)
    spec.podCIDR, spec.podCIDRs[:] = blocks[0], blocks
    writes = [block_pool(context.ranges).take(context, block, owner) for block in blocks]
    return writes + deleted_nodes.forget((*earlier, *blocks), context)


def release(old: Any, context: RequestContext) -> list[StoreWrite]:
    """Return the writes that release the pod CIDRs of a deleted Node."""
    if not old.spec.podCIDR:
        return []
    blocks = dict.fromkeys((old.spec.podCIDR, *old.spec.podCIDRs))
    held = [block for block in blocks if not _other_owner(block, old.metadata.name, context)]
    return [write for block in held for write in block_pool(context.ranges).free(context, block)]


def other_owner(address: str, node: str, context: RequestContext) -> str:
    """Return the owner of the pod CIDR that contains `address`, such as "nodes n2".

    Return "" if that CIDR belongs to `node` or to no node.
    """
    block = context.ranges.block_of(address)
    return _other_owner(block, node, context) if block else ""


def _other_owner(block: str, node: str, context: RequestContext) -> str:
    return block_pool(context.ranges).other_owner(context, block, f"nodes {node}")


def _check_requested(new: Any, block: str, context: RequestContext, owner: str) -> None:
    ranges = context.ranges
    message = ""
    if not ranges.holds_block(block):
        same_family = (pods for pods in ranges.pod_ranges if family_of(pods) == family_of(block))
        pods = next(same_family, ranges.pods)
        message = f'"{block}" is not a /{ranges.block_prefix(pods)} block of the pod range {pods}'
    elif taken_by := block_pool(context.ranges).other_owner(context, block, owner):
        message = f"{block} is already allocated to {taken_by}"
    if message:
        cause = Cause(CauseReason.INVALID, "spec.podCIDR", message)
        raise invalid("Node", new.metadata.name, [cause])
