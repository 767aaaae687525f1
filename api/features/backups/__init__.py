"""The kinds of backups and standbys, the planning of a restore, and the calls to restic."""
