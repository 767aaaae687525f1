"""The kinds of a federation: members, Placements, shared Services and other clusters' nodes."""
