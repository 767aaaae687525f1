"""The code that programs share for the gateway's routing table, which `gateways.proto` defines."""
