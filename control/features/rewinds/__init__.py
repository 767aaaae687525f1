"""The notice that the cluster went back in time, as after control nodes were restored from disks.

The store's `epochs` make clients recover by themselves. This feature tells people. Its evidence is
a revision that a node or a control node has seen, and that is no part of the store's history. It
comes from a node's Hello, from a node's watch, or from a member that was refilled, never from a
user. `tracker` collects it and keeps the notice, which `notices` defines and `health` reports.

Nodes may still run pods of the lost history. Until each has confirmed that it does not, no pod of a
StatefulSet starts (I5).
"""
