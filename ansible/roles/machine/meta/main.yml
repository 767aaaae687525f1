---
galaxy_info:
  author: The Holdfast maintainers
  description: Lets the cluster upgrade and reboot a machine
  license: Apache-2.0
  min_ansible_version: "2.16"
  platforms:
    - name: Debian
      versions: [bookworm, trixie]
    - name: Ubuntu
      versions: [jammy, noble]
dependencies:
  - role: holdfast.cluster.holdfast
