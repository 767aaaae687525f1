"""Keeps a namespace that is restored under another name from acting on its original (I14).

`references` points the original's names at the copy. `isolation` turns off or holds back what the
two would still share, and `egress` keeps the copy from outside services. `helm` does all that
inside Helm's release records, and `namespace` combines them for the plan.

Pure package: no I/O, clock or randomness.
"""
