"""The node agent's reports about its machine."""
