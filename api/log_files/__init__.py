"""The format of archived logs, their search and their retention, on nodes and gateways."""
