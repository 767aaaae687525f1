"""The flags of `holdfast control` that have counterparts in kube-apiserver and kubeadm.

They configure the API's addresses, the audit log and OpenID Connect authentication.
"""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Callable
from pathlib import Path
from typing import Any

import click

from holdfast.api.errors import ApiError
from holdfast.api.values import text_encoding
from holdfast.control.access.oidc import settings
from holdfast.control.access.oidc.settings import ALGORITHMS, ClaimMapping, OidcIssuer
from holdfast.control.audit.settings import AuditConfig
from holdfast.system.network.ip_families import parse_address, parse_external

Command = Callable[..., None]
FlagValues = dict[str, Any]

TLS_SANS_MAX = 64
_LABEL = r"[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?"
_DNS_NAME = re.compile(rf"(?=.{{1,253}}$)({_LABEL}\.)*(?![0-9]+$){_LABEL}")
_HOST_AND_PORT = re.compile(r"(?:\[(.+)\]|([^:]+))(?::([0-9]{1,5}))?")

_ADDRESSES = (
    click.option(
        "--external-address",
        default="",
        metavar="auto|none|IP",
        help="The public address at which the API is also served, for machines on other networks."
        " With auto, it is detected unless the first --listen is loopback. By default, it is"
        " served only if it leads to a --listen address, is the --control-plane-endpoint, or the"
        " cluster served public addresses when this control node joined or before release 0.5.",
    ),
    click.option(
        "--floating-address",
        default="",
        metavar="IP",
        help="A virtual IP for kubectl, which the leader holds. It must be in the nodes' subnet.",
    ),
    click.option(
        "--control-plane-endpoint",
        default="",
        metavar="HOST[:PORT]",
        help="Your load balancer for the REST API. It is added to the kubeconfig and certificate.",
    ),
    click.option(
        "--tls-san",
        "tls_sans",
        multiple=True,
        metavar="NAME",
        help="An additional DNS name or IP address for the serving certificate. May be repeated.",
    ),
)
_AUDIT = (
    click.option(
        "--audit-policy-file",
        "audit_policy",
        type=click.Path(path_type=Path),
        help="A file with an audit.k8s.io/v1 Policy that selects the requests to log.",
    ),
    click.option(
        "--audit-log-path",
        "audit_path",
        default="",
        help="The audit log file, or - for standard output.",
    ),
    click.option(
        "--audit-log-maxsize",
        "audit_megabytes",
        type=click.IntRange(0),
        default=100,
        show_default=True,
        help="Rotate the audit log at this many megabytes. 0 disables rotation.",
    ),
    click.option(
        "--audit-log-maxbackup",
        "audit_files",
        type=click.IntRange(0),
        default=10,
        show_default=True,
        help="How many rotated audit logs to keep. 0 keeps all.",
    ),
    click.option(
        "--audit-log-maxage",
        "audit_days",
        type=click.IntRange(0),
        default=0,
        show_default=True,
        help="How many days to keep rotated audit logs. 0 keeps them forever.",
    ),
)
_OIDC = (
    click.option("--oidc-issuer-url", default="", help="The URL of the OpenID Connect issuer."),
    click.option("--oidc-client-id", default="", help="The audience that ID tokens must have."),
    click.option(
        "--oidc-username-claim",
        default="sub",
        show_default=True,
        help="The claim to use as the user name.",
    ),
    click.option(
        "--oidc-username-prefix",
        default="",
        help="The prefix of user names, or - for none. Default: ISSUER#, or none for email.",
    ),
    click.option("--oidc-groups-claim", default="", help="The claim that lists the user's groups."),
    click.option("--oidc-groups-prefix", default="", help="The prefix of group names."),
    click.option(
        "--oidc-required-claim",
        multiple=True,
        metavar="CLAIM=VALUE",
        help="A claim that tokens must have.",
    ),
    click.option(
        "--oidc-signing-algs",
        default=ALGORITHMS[0],
        show_default=True,
        help="The accepted signing algorithms, separated by commas.",
    ),
    click.option(
        "--oidc-ca-file",
        type=click.Path(path_type=Path),
        help="The CA of the issuer's certificate. Default: the system's CAs.",
    ),
    click.option(
        "--oidc-client-secret-file",
        type=click.Path(path_type=Path),
        help="A file with the client secret, if the issuer requires one for the dashboard's login.",
    ),
)


def add_flags(command: Command) -> Command:
    """Add all of these flags to a click command."""
    for option in reversed((*_ADDRESSES, *_AUDIT, *_OIDC)):
        command = option(command)
    return command


def pop_config_fields(values: FlagValues) -> FlagValues:
    """Remove these flags from `values`, and return the ControlConfig fields that they set.

    Raises a ValueError that names an invalid flag.
    """
    floating = values.pop("floating_address", "")
    endpoint = values.pop("control_plane_endpoint", "")
    external = values.pop("external_address", "")
    addresses = {
        "external_addresses": parse_external("--external-address", external or "auto"),
        "has_external_flag": bool(external),
        "floating_address": _floating_address(floating, values.get("rest_port")),
        "control_plane_endpoint": _control_plane_endpoint(endpoint),
        "tls_sans": _tls_sans(values.pop("tls_sans", ())),
    }
    fields = {key: values.pop(key) for key in [*values] if key.startswith(("audit_", "oidc_"))}
    secret = _read_text("--oidc-client-secret-file", fields.get("oidc_client_secret_file"))
    oidc = {"issuers": _issuers(fields), "oidc_client_secret": secret.strip()}
    if secret and not oidc["issuers"]:
        raise ValueError("--oidc-client-secret-file needs --oidc-issuer-url")
    return {**addresses, "audit": _audit(fields), **oidc}


def _read_text(flag: str, file: Path | None) -> str:
    try:
        return text_encoding.decode(file.read_bytes()) if file else ""
    except (OSError, ApiError) as error:
        reason = error.strerror if isinstance(error, OSError) else error.message
        raise ValueError(f"{flag} {file}: {reason}") from None


def _floating_address(text: str, rest_port: int | None) -> str:
    if not text:
        return ""
    if rest_port == 0:
        raise ValueError("--floating-address is for the REST API, which --rest-port 0 disables")
    try:
        return str(ipaddress.IPv4Address(text))
    except ValueError:
        raise ValueError(f'--floating-address must be an IPv4 address, not "{text}"') from None


def _control_plane_endpoint(text: str) -> tuple[str, int] | None:
    """Return (host, port), or None if the flag is not set. The port is 0 if none is given."""
    if not text:
        return None
    match = _HOST_AND_PORT.fullmatch(text.lower())
    if not match or not _is_host(match[1] or match[2]) or not 0 < int(match[3] or 1) < 1 << 16:
        raise ValueError(f'--control-plane-endpoint must be HOST or HOST:PORT, not "{text}"')
    return match[1] or match[2], int(match[3] or 0)


def _tls_sans(names: tuple[str, ...]) -> tuple[str, ...]:
    if len(names) > TLS_SANS_MAX:
        raise ValueError(f"--tls-san may be given at most {TLS_SANS_MAX} times")
    for name in names:
        if not _is_host(name.lower().removeprefix("*.")):
            raise ValueError(f'--tls-san must be a DNS name or an IP address, not "{name}"')
    return tuple(name.lower() for name in names)


def _is_host(text: str) -> bool:
    return parse_address(text) is not None or _DNS_NAME.fullmatch(text) is not None


def _audit(values: FlagValues) -> AuditConfig | None:
    policy, path = values["audit_policy"], values["audit_path"]
    if policy is None and not path:
        return None
    if policy is None or not path:
        raise ValueError("--audit-policy-file and --audit-log-path must be used together")
    return AuditConfig(
        policy, path, values["audit_megabytes"], values["audit_files"], values["audit_days"]
    )


def _issuers(values: FlagValues) -> tuple[OidcIssuer, ...]:
    if not values["oidc_issuer_url"] and not values["oidc_client_id"]:
        return ()
    issuer = settings.issuer_from_flags(
        values["oidc_issuer_url"],
        values["oidc_client_id"],
        ClaimMapping(values["oidc_username_claim"], values["oidc_username_prefix"]),
        ClaimMapping(values["oidc_groups_claim"], values["oidc_groups_prefix"]),
        values["oidc_required_claim"],
        [word.strip() for word in values["oidc_signing_algs"].split(",")],
        _read_text("--oidc-ca-file", values["oidc_ca_file"]),
    )
    return (issuer,)
