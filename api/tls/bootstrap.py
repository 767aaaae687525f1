"""TLS bootstrapping: how a node obtains its certificate and renews it.

`join` presents a join token at a control node's token listener, the port that needs no client
certificate. It verifies the control node with the CA certificate inside the token. `renew`
authenticates with the current certificate, and `reinstate` with the key of an expired one. All
generate a new key, which never leaves this machine, and return complete credentials for
`credentials.save`, including the CAs that the cluster now trusts.
"""

from __future__ import annotations

from dataclasses import replace

from google.protobuf.message import Message

from holdfast.api.client.client import Client
from holdfast.api.client.endpoint import Endpoint, in_preferred_order, is_external, token_listener
from holdfast.api.errors import ApiError, Reason
from holdfast.api.rpc.v1 import cluster_pb2
from holdfast.api.tls import assertion, certificates, keys
from holdfast.api.tls.tokens import JoinTarget
from holdfast.system.network import ip_families

TIMEOUT_S = 15.0
WELCOME_TIMEOUT_S = 3.0
"""The timeout of the status call that `is_accepted` makes to test the credentials."""
_SERVICE = "/holdfast.api.rpc.v1.Access/"


async def join(target: JoinTarget, node_name: str, client: Client | None = None) -> Endpoint:
    """Join the cluster as `node_name`, and return credentials for the mutual-TLS listeners.

    `client` must be connected to a token listener and trust the token's CA. If it is None, a
    temporary client is created.

    Raises ApiError: Unauthorized if the token is unknown, used up or expired; Invalid for a bad
    node name; Unavailable if the control node is unreachable or belongs to another cluster.
    """
    if client is None:
        async with Client.connect(Endpoint(target.addresses, target.token.ca_pem)) as temporary:
            return await join(target, node_name, temporary)
    key = keys.new()
    request = cluster_pb2.JoinRequest(
        token_id=target.token.id,
        token_secret=target.token.secret,
        node_name=node_name,
        csr_pem=keys.create_csr(key),
        accepts_bundle=True,
    )
    reply = await _call(client, "Join", request)
    joined = _verify_reply(reply, key, target.token.ca_pem, client)
    # The address that has worked shows whether this machine is outside the private network.
    is_outside = reply.tunnelled or ip_families.is_public_ipv4(
        client.channel.socket_host("peername")
    )
    return replace(joined, addresses=in_preferred_order(joined.addresses, is_outside=is_outside))


async def renew(endpoint: Endpoint) -> Endpoint:
    """Return new credentials for the same identity, requested over the mutual-TLS listener.

    Raises ApiError like `join`. The old credentials stay valid until they expire.
    """
    assert endpoint.certificate_pem is not None, "renewal without a certificate"
    key = keys.new()
    request = cluster_pb2.RenewRequest(csr_pem=keys.create_csr(key), accepts_bundle=True)
    async with Client.connect(endpoint) as client:
        renewed = _verify_reply(await _call(client, "Renew", request), key, endpoint.ca_pem, client)
    return replace(renewed, route=endpoint.route)


async def reinstate(endpoint: Endpoint) -> Endpoint:
    """Like `renew`, for a node whose certificate has expired or is not valid yet.

    Raises ApiError: Unauthorized if the node was deleted, revoked or replaced.
    """
    assert endpoint.key_pem is not None, "credentials without a key"
    key = keys.new()
    csr_pem = keys.create_csr(key)
    request = cluster_pb2.ReinstateRequest(
        certificate_pem=endpoint.certificate_pem or b"",
        csr_pem=csr_pem,
        signature=assertion.sign_reinstatement(keys.from_pem(endpoint.key_pem), csr_pem),
    )
    listeners = tuple(map(token_listener, endpoint.addresses))
    anonymous = Endpoint(listeners, endpoint.ca_pem, cluster_id=endpoint.cluster_id)
    async with Client.connect(anonymous) as client:
        reply = await _call(client, "Reinstate", request)
        return _verify_reply(reply, key, endpoint.ca_pem, client)


async def certify_gateway(client: Client, ca_pem: bytes) -> Endpoint:
    """Return new credentials for the gateway on the node as which `client` is connected.

    Raises ApiError: Forbidden if the Node lacks the gateway label. A control node of a release
    without the gateway also rejects the call.
    """
    key = keys.new()
    request = cluster_pb2.RenewRequest(csr_pem=keys.create_csr(key), accepts_bundle=True)
    return _verify_reply(await _call(client, "CertifyGateway", request), key, ca_pem, client)


async def is_accepted(endpoint: Endpoint, now: float) -> bool:
    """Return False if the credentials have expired or been revoked. `now` is in Unix seconds.

    Returns True if no control node responds, because a node keeps running without the control
    plane.
    """
    assert endpoint.certificate_pem is not None, "credentials without a certificate"
    if now >= certificates.from_pem(endpoint.certificate_pem).not_after:
        return False
    async with Client.connect(endpoint) as client:
        try:
            await client.status(WELCOME_TIMEOUT_S)
        except ApiError as error:
            return error.reason is not Reason.UNAUTHORIZED
    return True


async def _call(client: Client, name: str, request: Message) -> cluster_pb2.JoinReply:
    """Call a method of the Access service on the leader."""
    parse_reply = cluster_pb2.JoinReply.FromString
    reply = await client.unary(_SERVICE + name, request, parse_reply, timeout_s=TIMEOUT_S)
    assert isinstance(reply, cluster_pb2.JoinReply)
    return reply


def _verify_reply(
    reply: cluster_pb2.JoinReply, key: keys.PrivateKey, ca_pem: bytes, client: Client
) -> Endpoint:
    """Return the new credentials, after checking the certificate's issuer and key."""
    certificate = certificates.from_pem(reply.certificate_pem)
    ca_pem = reply.ca_pem or ca_pem  # TLS has verified the sender with the CAs known so far.
    if certificate.issuer_among(certificates.all_from_pem(ca_pem)) is None:
        raise ApiError(Reason.INTERNAL, "the control node sent a certificate for another cluster")
    if certificate.x509.public_key() != key.public_key():
        raise ApiError(Reason.INTERNAL, "the control node sent a certificate for another key")
    return Endpoint(
        in_preferred_order(reply.endpoints, is_outside=is_external(client.addresses[0])),
        ca_pem,
        reply.certificate_pem,
        keys.to_pem(key),
        cluster_id=client.cluster_id,
    )
