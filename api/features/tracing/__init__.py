"""The spans that control nodes and gateways export."""
