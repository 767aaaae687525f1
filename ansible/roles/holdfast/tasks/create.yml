---
# Creates the cluster on its first control node, from the backup file holdfast_restore if that is set.
- name: Restore the control node's data
  when: holdfast_restore | default('') != '' and not holdfast_machine.control
  ansible.builtin.include_tasks: restore_file.yml

- name: Create the cluster
  ansible.builtin.import_tasks: apply.yml
  vars:
    holdfast_action: create
    # Restored data would count as an obstacle.
    holdfast_more_flags: >-
      {{ ['--ignore-check=obstacles'] if holdfast_restore | default('') or holdfast_machine.control else [] }}

- name: Inspect the machine again
  holdfast.cluster.machine_info:
  register: holdfast_machine
