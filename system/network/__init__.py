"""Find a machine's addresses, IP families and HTTP proxy, and download files."""
