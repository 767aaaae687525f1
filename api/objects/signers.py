"""The names of certificate signers, and their validation.

The kubernetes.io domain belongs to the cluster, which implements one signer in it: the one for API
clients. Signers in other domains are external programs.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

from holdfast.api.identity import ADMINS, GATEWAYS, MEMBERS, NODES
from holdfast.api.values import names

if TYPE_CHECKING:
    from holdfast.api.objects.field_errors import FieldErrors

RESOURCE = "signers.certificates.k8s.io"
"""The resource on which RBAC grants the verbs `approve` and `sign`."""
CLIENTS = "kubernetes.io/kube-apiserver-client"
"""The only signer that the cluster implements."""
RESERVED = {
    ADMINS: "",
    GATEWAYS: ": gateways get their certificates from their nodes",
    MEMBERS: ": control nodes join with a token",
    NODES: ": nodes join with a token",
}
"""Groups for which no CSR is ever signed, each with a hint for the error message."""
_OWN_DOMAIN = "kubernetes.io/"
_LEGACY = "kubernetes.io/legacy-unknown"
_DOMAIN_BYTES_MAX = names.SUBDOMAIN_BYTES_MAX
_BYTES_MAX = 2 * _DOMAIN_BYTES_MAX + names.LABEL_BYTES_MAX + 2


def validate(path: str, name: str, errors: FieldErrors) -> None:
    """Validate a signer name. Source: ValidateSignerName in Kubernetes."""
    if not name:
        errors.required(path)
        return
    if name == _LEGACY:
        errors.invalid(path, name, "the legacy signerName is not allowed via this API version")
        return
    domain, slash, signer = name.partition("/")
    if not slash or "/" in signer:
        detail = "must be a fully qualified domain and path of the form 'example.com/signer-name'"
        errors.invalid(path, name, detail)
        return
    if len(domain) > _DOMAIN_BYTES_MAX:
        errors.too_long(path, _DOMAIN_BYTES_MAX)
    _validate_part(path, domain, names.label, errors)
    if "." not in domain:
        message = "should be a domain with at least two segments separated by dots"
        errors.invalid(path, domain, message)
    _validate_part(path, signer, names.subdomain, errors)
    if len(name) > _BYTES_MAX:
        errors.too_long(path, _BYTES_MAX)
    if name.startswith(_OWN_DOMAIN) and name != CLIENTS and not errors:
        message = f"{name} is not a supported signer: nodes get their certificates when they join"
        errors.not_implemented(path, message)


def _validate_part(path: str, text: str, rule: Callable[[str], str], errors: FieldErrors) -> None:
    for segment in text.split("."):
        if violation := rule(segment):
            errors.invalid(path, text, f'validating label "{segment}": {violation}')
            return
