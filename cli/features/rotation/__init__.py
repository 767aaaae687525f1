"""The commands that list, renew and rotate certificates and keys."""
