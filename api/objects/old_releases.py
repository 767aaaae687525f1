"""The marks of a release that Holdfast 0.4.0 has stored, which is a Secret.

Only what moves a cluster or a backup to Applications needs them.

Pure module: no I/O, clock or randomness.
"""

TYPE = "holdfast.dev/release"
UNFINISHED = "holdfast.dev/release-unfinished"
"""The label of a release that the leader of 0.4.0 was carrying out."""
REQUEST_TYPE = "holdfast.dev/migration-request"
REQUEST = "holdfast-migrate-applications"
"""The Secret with which a restore asks the leader to give a namespace's objects Applications."""
HOLD = "holdfast-upgrade-holds-releases"
HOLD_RESOURCES = (
    "validatingadmissionpolicies.admissionregistration.k8s.io",
    "validatingadmissionpolicybindings.admissionregistration.k8s.io",
)
"""The policy and its binding that an upgrade from 0.4.0 has left in a store of format 12."""
