"""What the Deployment, StatefulSet and DaemonSet controllers share about rolling out revisions.

`effective` gives the template to roll out. The other modules implement automatic rollbacks and
canary steps: `health` examines the new pods, `analysis` and `hangs` compare the revisions'
requests, `phases` is the state machine of one rollout, and `supervisor` combines them for a
workload controller.
"""
