"""Keeps the StoragePool, and gives each node its part in it.

Each node's storage daemon (`holdfast.storaged`) reports to the leader, and gets its assignment and
keys in the reply. The leader derives the StoragePool's status from those reports, and places the
monitors. Health rules, drains and reboots read only that status.

`control.controllers.failover` decides when a pod leaves an unreachable node. The attacher then
detaches its volumes, which shuts the node out, and only then is the pod removed.
"""
