"""Registers `init`, `join` and `leave`. They change the host, so their code is in `machines`."""
