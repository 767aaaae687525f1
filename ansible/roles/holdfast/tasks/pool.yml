---
# Creates the pool from each node's holdfast_storage_disks, or adds the disks that it lacks, and waits
# until it is healthy. No disk that holds data is removed. This runs on one control node.
- name: Give the pool the inventory's disks
  when: holdfast_disks != []
  ansible.builtin.command:
    argv: "{{ [holdfast_command, 'storage', 'enable'] + holdfast_storage_flags + holdfast_disks }}"
  register: holdfast_enabled
  changed_when: "' unchanged' not in holdfast_enabled.stdout"
  vars:
    holdfast_disks: "{{ holdfast_groups | holdfast.cluster.storage_disks(hostvars) }}"
