"""The leader's side of the built-in gateway: the routing table, and its distribution.

- `table` holds the items that the controllers in `control.features.gateway.controllers` produce.
- `backends` derives a Service's endpoints for the table, with `destinations`, which says where a
  gateway may connect.
- `feed` tracks what one gateway has yet to receive and to apply.
- `distributor` serves the gateways' streams.
- `traffic` collects what the gateways measure.

The translation of Ingresses and Gateway API objects belongs in `controllers`.

The controllers also write those objects' statuses, and manage the LoadBalancer Services, whose
endpoints are the gateway nodes. A new leader sends no table until they have reconciled all existing
objects. The table has only the endpoints whose NetworkPolicies admit the gateway. `health`
implements `why` for URLs and routes.

UDP bypasses HAProxy. A controller copies the backends' EndpointSlices to the Gateway's Service,
with their weights, and netproxy repeats each endpoint in proportion to its share.
"""
