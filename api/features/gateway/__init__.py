"""The gateway's routing table, and what it reads from Ingresses and Gateway API objects."""
