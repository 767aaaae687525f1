"""Federation: membership, Placements and multi-cluster Services.

Every member's leader reads from the other members, and writes only into its own cluster.

`runner` runs in the leader while the cluster is a member. It sends heartbeats (`links`, `members`),
copies the coordinator's list into FederationMember objects (`reports`), and runs `placement`,
`services` and `routes`. Those get the members' states and a read-only client for each (`peers`).
`federation_tokens` signs and verifies the members' tokens.

The controller runner hides template namespaces from ordinary controllers. `multicluster` publishes
this cluster's ExportedServices, and merges those of all members into a ServiceImport, a Service and
EndpointSlices. netproxy prefers the local slices, answers for `clusterset.local`, and routes
PeerNodes like the cluster's own.
"""
