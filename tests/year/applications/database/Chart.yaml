apiVersion: v2
name: database
description: PostgreSQL with its data directory at the mount point of its claim.
version: 1.0.0
