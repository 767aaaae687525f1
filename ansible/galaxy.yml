---
namespace: holdfast
name: cluster
version: 0.6.0
readme: README.md
authors:
  - The Holdfast maintainers
description: Install and operate a Holdfast cluster on Debian or Ubuntu machines
license:
  - Apache-2.0
tags:
  - infrastructure
  - containers
  - orchestration
repository: ""
build_ignore:
  - playbooks/collections
