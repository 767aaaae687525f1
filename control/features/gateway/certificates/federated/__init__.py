"""HTTP-01 challenges for hosts that several clusters of a federation serve.

The issuer's request may reach any of them, so the cluster that orders asks the others to serve its
challenges too. It repeats that while the order lasts, and they forget a challenge after seconds. An
idle federation thus needs no watch, and a dead leader leaves nothing behind.

- `sharing` decides whom a cluster asks, and whose challenges it serves.
- `presenter` asks the other members, and `service` answers them.
"""
