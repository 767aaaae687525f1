"""The list of control nodes that share an etcd store, kept in one key.

Each control node adds itself by compare-and-swap before it follows or leads, so no leader is
needed. The list prevents two nodes with the same name, or with different CAs, from using one store.

The list also records each node's Holdfast release and the cluster's storage format. A release
that does not support that format refuses to start when it reads the list.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import NamedTuple

import structlog

from holdfast.api import build_info
from holdfast.api.etcd.v1 import etcd_pb2 as etcd
from holdfast.api.release import Release
from holdfast.control.store import formats
from holdfast.control.store.engine import FatalStoreError, StoreError
from holdfast.control.store.etcd import event_decoder, values
from holdfast.control.store.etcd.connection import EtcdClient
from holdfast.control.store.etcd.event_decoder import ForeignWriteError
from holdfast.control.store.etcd.layout import EtcdLayout
from holdfast.control.store.etcd.replica import EtcdReplica
from holdfast.control.store.etcd.target import EtcdTarget
from holdfast.control.store.etcd.transactions import get_op, modified_at, put_op
from holdfast.control.store.etcd.values import ControlNodeList, ControlNodeRecord

CONTROLS_MAX = 9
"""The same limit as for members of a Raft group."""
TRIES_MAX = 20
"""The limit on compare-and-swap attempts. Each failure means that another node succeeded."""
RETRY_DELAY_S = 1.0
"""The delay before a control node retries a failed update."""

log = structlog.get_logger()


class ControlNodeListError(StoreError):
    """The change conflicts with the list of control nodes."""


class StoredCluster(NamedTuple):
    """The cluster found under an etcd prefix. `cluster_id` is empty if there is none."""

    cluster_id: str
    controls: ControlNodeList


def with_node(
    controls: ControlNodeList,
    own_record: ControlNodeRecord,
    ca_fingerprint: str,
    node_release: Release | None = None,
) -> ControlNodeList:
    """Return the list with the control node `own_record` added or updated.

    `node_release` is the Holdfast release that the node runs, if known. Raises ControlNodeListError
    if the name is taken, the node has a different CA, or the list is full.
    """
    if controls.ca_fingerprint not in ("", ca_fingerprint):
        raise ControlNodeListError(
            "the control nodes of this etcd use a different CA than this one: a new control node "
            "gets theirs with --join TOKEN@HOST, in an empty data directory"
        )
    others = [control for control in controls.known if control.id != own_record.id]
    if any(control.name == own_record.name for control in others):
        raise ControlNodeListError(
            f'another control node is called "{own_record.name}": choose another --name, or remove '
            "that "
            f"one with `holdfast member remove {own_record.name}` if it is gone for good"
        )
    if len(others) >= CONTROLS_MAX:
        raise ControlNodeListError(f"there are {len(others)} control nodes: remove one first")
    releases = dict(controls.releases) | ({own_record.id: node_release} if node_release else {})
    return controls._replace(
        ca_fingerprint=ca_fingerprint,
        known=tuple(sorted([*others, own_record], key=lambda control: control.name)),
        releases=tuple(sorted(releases.items())),
    )


def without_node(controls: ControlNodeList, number: int) -> ControlNodeList:
    """Return the list without the control node whose ID is `number`."""
    return controls._replace(
        known=tuple(entry for entry in controls.known if entry.id != number),
        releases=tuple(entry for entry in controls.releases if entry[0] != number),
    )


async def update_list(
    connection: EtcdClient, layout: EtcdLayout, rule: Callable[[ControlNodeList], ControlNodeList]
) -> int:
    """Replace the list with `rule(list)`, and return the etcd revision that has the result.

    Raises StoreError, and propagates errors from `rule`.
    """
    for _ in range(TRIES_MAX):
        reply = await connection.call(
            lambda member: member.kv.Range, etcd.RangeRequest(key=layout.controls)
        )
        mod_revision = reply.kvs[0].mod_revision if reply.kvs else 0
        before = _decode_list(connection, reply.kvs[0]) if reply.kvs else ControlNodeList()
        after = rule(before)
        if after == before:
            return int(mod_revision)
        request = etcd.TxnRequest(
            compare=[modified_at(layout.controls, mod_revision)],
            success=[put_op(layout.controls, values.encode_controls(after))],
        )
        txn_reply = await connection.call(lambda member: member.kv.Txn, request)
        if txn_reply.succeeded:
            return int(txn_reply.header.revision)
    raise StoreError(
        f"{connection.target}: other control nodes keep changing the member list: try again"
    )


async def read_cluster(target: EtcdTarget) -> StoredCluster:
    """Return the cluster ID and control nodes stored at `target`. Raises StoreError."""
    connection, layout = EtcdClient(target), EtcdLayout(target.prefix)
    try:
        request = etcd.TxnRequest(success=[get_op(layout.cluster), get_op(layout.controls)])
        reply = await connection.call(lambda member: member.kv.Txn, request)
        cluster_kvs, list_kvs = (response.response_range.kvs for response in reply.responses)
        cluster = (
            event_decoder.decode_value(values.decode_cluster, cluster_kvs[0])
            if cluster_kvs
            else None
        )
        controls = _decode_list(connection, list_kvs[0]) if list_kvs else ControlNodeList()
        return StoredCluster(cluster.cluster_id if cluster else "", controls)
    except ForeignWriteError as error:
        raise FatalStoreError(f"{target}: {error}") from error
    finally:
        await connection.close()


def _decode_list(connection: EtcdClient, kv: etcd.KeyValue) -> ControlNodeList:
    try:
        return event_decoder.decode_value(values.decode_controls, kv)
    except ForeignWriteError as error:
        raise FatalStoreError(f"{connection.target}: {error}") from error


class ControlNodeRegistration:
    """Keeps this control node's entry in the list up to date.

    `own_record` is that entry, or None if this process does not list itself. The CA fingerprint
    identifies the CA that all control nodes must share.
    """

    def __init__(
        self,
        connection: EtcdClient,
        layout: EtcdLayout,
        replica: EtcdReplica,
        own_record: ControlNodeRecord | None,
        ca_fingerprint: str,
    ) -> None:
        self._connection = connection
        self._layout = layout
        self._replica = replica
        self._mine = own_record
        self._ca_fingerprint = ca_fingerprint
        self._outdated = asyncio.Event()  # wakes `run`

    async def put(self, control: ControlNodeRecord) -> int:
        """Add a control node to the list, and return the etcd revision. Raises StoreError."""
        node_release = build_info.current() if control == self._mine else None
        return await self._write(control, node_release)

    def check(self) -> None:
        """Schedule an update if the list has an older format than the cluster.

        Raises FatalStoreError if this release does not support the format.
        """
        cluster_format, controls, own_record = (
            self._cluster_format,
            self._replica.controls,
            self._mine,
        )
        formats.check("the cluster", cluster_format)
        if own_record is None or all(control.id != own_record.id for control in controls.known):
            return
        if controls.format < cluster_format:
            self._outdated.set()

    async def run(self) -> None:
        """Update the list whenever needed, until cancelled. Raises FatalStoreError."""
        while True:
            await self._outdated.wait()
            self._outdated.clear()
            assert self._mine
            try:
                await self._write(self._mine, build_info.current())
            except FatalStoreError:
                raise
            except StoreError as error:
                log.info("failed to update the list of control nodes", why=str(error))
                await asyncio.sleep(RETRY_DELAY_S)
                self._outdated.set()

    @property
    def _cluster_format(self) -> int:
        return formats.current(self._replica.state.row)

    async def _write(self, control: ControlNodeRecord, node_release: Release | None) -> int:
        def update_entry(controls: ControlNodeList) -> ControlNodeList:
            updated = with_node(controls, control, self._ca_fingerprint, node_release)
            return updated._replace(format=max(controls.format, self._cluster_format))

        return await update_list(self._connection, self._layout, update_entry)
