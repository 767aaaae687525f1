"""The leader's side of the built-in gateway: the routing table, and its distribution.

- `table` holds the items that the controllers in `control.features.gateway.controllers` produce.
- `backends` derives a Service's endpoints for the table, with `destinations`, which says where a
  gateway may connect.
- `feed` tracks what one gateway has yet to receive and to apply.
- `distributor` serves the gateways' streams.
- `traffic` collects what the gateways measure.

The translation of Ingresses and Gateway API objects does not belong here.
"""
