"""The kinds that share out addresses, a control node's seats, and devices. Pure package."""
