"""The status of the GatewayClasses that name the built-in gateway as their controller.

The conformance suite selects its tests from the supported features in that status.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.crd.definitions import CRD_RESOURCE
from holdfast.api.crd.objects import content_of
from holdfast.api.features.gateway.gateway import CONTROLLER_NAME, GROUP
from holdfast.control.controllers.custom_status import condition_trees, write_status
from holdfast.control.controllers.reconcile import NOTHING, ClusterView, Decision
from holdfast.control.features.gateway.controllers.gateway_api.objects import (
    KIND_NAMES,
    SpecError,
    Tree,
    check_fields,
    outcome,
)

if TYPE_CHECKING:
    from holdfast.control.cache import CacheEntry

SUPPORTED_VERSION = "v1.6"
BUNDLE_VERSION = f"{GROUP}/bundle-version"
"""The annotation of a CRD that names the release of Gateway API that it comes from."""
SUPPORTED_FEATURES = (
    "BackendTLSPolicy",
    "BackendTLSPolicySANValidation",
    "GRPCRoute",
    "GRPCRouteNamedRouteRule",
    "Gateway",
    "GatewayAddressEmpty",
    "GatewayBackendClientCertificate",
    "GatewayFrontendClientCertificateValidation",
    "GatewayFrontendClientCertificateValidationInsecureFallback",
    "GatewayHTTPListenerIsolation",
    "GatewayHTTPSListenerDetectMisdirectedRequests",
    "GatewayInfrastructure",
    "GatewayPort8080",
    "GatewayStaticAddresses",
    "HTTPRoute",
    "HTTPRoute303RedirectStatusCode",
    "HTTPRoute307RedirectStatusCode",
    "HTTPRoute308RedirectStatusCode",
    "HTTPRouteBackendProtocolH2C",
    "HTTPRouteBackendProtocolWebSocket",
    "HTTPRouteBackendRequestHeaderModification",
    "HTTPRouteBackendTimeout",
    "HTTPRouteCORS",
    "HTTPRouteDestinationPortMatching",
    "HTTPRouteHostRewrite",
    "HTTPRouteMethodMatching",
    "HTTPRouteNamedRouteRule",
    "HTTPRouteParentRefPort",
    "HTTPRoutePathRedirect",
    "HTTPRoutePathRewrite",
    "HTTPRoutePortRedirect",
    "HTTPRouteQueryParamMatching",
    "HTTPRouteRequestMirror",
    "HTTPRouteRequestMultipleMirrors",
    "HTTPRouteRequestPercentageMirror",
    "HTTPRouteRequestTimeout",
    "HTTPRouteResponseHeaderModification",
    "HTTPRouteSchemeRedirect",
    "ListenerSet",
    "ReferenceGrant",
    "TCPRoute",
    "TLSRoute",
    "TLSRouteModeMixed",
    "TLSRouteModeTerminate",
    "UDPRoute",
)
"""In ascending order, as the specification requires."""


def reconcile_class(view: ClusterView, entry: CacheEntry, now: float) -> Decision:
    """Return the status write for a GatewayClass."""
    content = content_of(entry.message)
    spec = content.get("spec", {})
    if spec.get("controllerName") != CONTROLLER_NAME:
        return NOTHING
    conditions = [
        outcome("Accepted", class_rejection(spec), "The built-in gateway serves this class"),
        outcome(
            "SupportedVersion",
            _version_error(view),
            f"The CRDs are those of Gateway API {SUPPORTED_VERSION}",
        ),
    ]
    status = {
        "conditions": condition_trees(conditions, content.get("status", {}), entry, now),
        "supportedFeatures": [{"name": name} for name in SUPPORTED_FEATURES],
    }
    return Decision(write_status(entry, content, status))


def class_rejection(spec: Tree) -> SpecError | None:
    """Return why a GatewayClass cannot be accepted, or None."""
    if "parametersRef" in spec:
        message = "The built-in gateway takes no parameters; remove spec.parametersRef"
        return SpecError(message, "InvalidParameters")
    try:
        check_fields(spec, ("controllerName", "description"), "spec")
    except SpecError as error:
        return error.with_traceback(None)
    return None


def _version_error(view: ClusterView) -> SpecError | None:
    for resource in KIND_NAMES:
        definition = view.get(CRD_RESOURCE, "", resource)
        if definition is None:
            continue
        version = definition.message.metadata.annotations.get(BUNDLE_VERSION, "")
        if not version.startswith(f"{SUPPORTED_VERSION}."):
            return SpecError(
                f"The CRD {resource} is from Gateway API {version or 'of an unknown version'};"
                f" only the fields of {SUPPORTED_VERSION} are served",
                "UnsupportedVersion",
            )
    return None
