"""What the command line knows about the gateway: exposed hosts and access logs."""
