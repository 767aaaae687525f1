"""Automatic rollbacks and canary steps for Deployments, StatefulSets and DaemonSets.

`pod_checks` examines the new pods, `analysis` and `hangs` compare the revisions' requests, `phases`
is the state machine of one rollout, and `supervisor` combines them for a workload controller.
`releases` has what differs while the release of an application decides instead.

`control.features.gateway.canaries` turns a revision's share of the requests into endpoint weights.
"""
