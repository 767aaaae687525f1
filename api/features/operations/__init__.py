"""The kind Operation, which acts once on each of some pods."""
