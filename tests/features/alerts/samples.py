"""An alert, and a policy for destinations, that the tests of delivery share."""

from __future__ import annotations

from holdfast.control.features.alerts.sender.protocol import AddressPolicy, AlertNotification

MARKUP = "<!channel> @everyone <b>größer</b> [a](b) *c*"
FIRING = AlertNotification("uid", "firing", "[prod] web", MARKUP, {"cluster": "prod", "link": ""})
PUBLIC_ONLY = AddressPolicy([], [])
