"""Sends the lasting problems of the cluster to receivers, once when they begin and end.

The package is loaded once a receiver exists. For the administrators, and for each namespace with a
receiver, `evaluator` passes a survey of the problems to the pure `machine`, and stores the
resulting alerts. An alert's status lists what each receiver has accepted.

`notifier` keeps a task for each receiver. `courier` sends one notification and records it, even if
the leader's term ends in between. Apprise runs in a child process (`sender`), where an audit hook
checks the address of each connection that a team's URL causes.
"""
