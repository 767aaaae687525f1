"""The kinds of alerts, and what the command line and the dashboard do with them."""
