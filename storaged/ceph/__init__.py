"""How to configure Ceph, and how to send it commands."""
