"""Everything that carries stored data from one format to the next, or reads an earlier layout.

A running control node writes `release.OLDEST_FORMAT` or a later format, so the rest of the program
needs no branch for earlier ones. `store.formats` has the row that holds the cluster's format.

- `old_stores` decides whether a store below `release.OLDEST_FORMAT` may be opened.
- `objects` raises the format, and runs the migrations of objects on the leader.
- `schema` migrates each member's SQLite tables.
- `pod_templates` removes the defaults that format 1 stored in workloads.
- `holdfast.applications.controller.migration` makes the Applications of format 13.

Two old records need no migration, because the code for the present ones reads them too: Secrets
that format 2 stored in plain text (`store.encryption.rotation`), and the ACME accounts of single
namespaces (`features.gateway.certificates.orders`).

The store and the registry import some of these modules, so this file must import none of them.
"""
