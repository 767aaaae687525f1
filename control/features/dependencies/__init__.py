"""Lets the pods of a workload start once its dependencies are met.

Admission rejects cycles and adds a scheduling gate to new pods, which the controller removes. After
a node's start, `node.agent.dependency_gate` holds sandboxes back while the leader says that their
dependencies are not back.
"""
