"""Short tokens for what requests are sent to, as they appear in HAProxy's log and statistics.

A token is a digest of what it stands for, so it means the same to every agent and worker.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import hashlib
from collections import Counter, OrderedDict
from typing import TYPE_CHECKING, Generic, TypeVar

from holdfast.api.features.gateway.routing.keys import backend_key, backend_references
from holdfast.api.rpc.v1.gateways_pb2 import BackendReference, RouteOwner
from holdfast.gateway.dataplane import RequestTarget

if TYPE_CHECKING:
    from collections.abc import Mapping

    from holdfast.api.rpc.v1.gateways_pb2 import RoutingItem

RETIRED_TOKENS_MAX = 4096
"""How many tokens stay known after their last use, for the requests that are still in flight."""

Meaning = TypeVar("Meaning")


def digest(*parts: str) -> str:
    """Return 16 hexadecimal digits that identify some strings."""
    return hashlib.blake2b("\0".join(parts).encode(), digest_size=8).hexdigest()


def target_token(owner: RouteOwner, reference: BackendReference | None) -> str:
    """Return the token of a route and one of its backends, or of the route's own responses."""
    backend = "" if reference is None else backend_key(reference)
    return digest(owner.kind, owner.namespace, owner.name, backend)


def item_targets(item: RoutingItem) -> dict[str, RequestTarget]:
    """Return the targets of a route or TLS host by token. They share no memory with the item."""
    if not (item.HasField("route") or item.HasField("tls_host")):
        return {}
    owner = RouteOwner()
    owner.CopyFrom(item.route.owner if item.HasField("route") else item.tls_host.owner)
    targets = {target_token(owner, None): RequestTarget(owner, None, None)}
    for reference in backend_references(item):
        copy = BackendReference.FromString(reference.SerializeToString())
        targets[target_token(owner, copy)] = RequestTarget(owner, copy, None)
    return targets


class TokenRegistry(Generic[Meaning]):
    """The meanings of the tokens that items use, or used recently."""

    def __init__(self) -> None:
        self._meanings: dict[str, Meaning] = {}
        self._by_item: dict[str, tuple[str, ...]] = {}
        self._users: Counter[str] = Counter()
        self._retired: OrderedDict[str, None] = OrderedDict()

    def get(self, token: str) -> Meaning | None:
        """Return what a token stands for."""
        return self._meanings.get(token)

    def replace(self, key: str, meanings: Mapping[str, Meaning]) -> None:
        """Set the tokens that an item uses."""
        self._meanings.update(meanings)
        for token in meanings:
            self._users[token] += 1
            self._retired.pop(token, None)
        for token in self._by_item.pop(key, ()):
            self._users[token] -= 1
            if not self._users[token]:
                del self._users[token]
                self._retired[token] = None
        if meanings:
            self._by_item[key] = tuple(meanings)
        while len(self._retired) > RETIRED_TOKENS_MAX:
            del self._meanings[self._retired.popitem(last=False)[0]]
