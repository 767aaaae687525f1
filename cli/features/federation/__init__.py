"""The commands that manage a federation and read from its members."""
