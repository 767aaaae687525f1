---
# Joins this machine in the roles that it lacks. The inventory decides which machine has a name, so
# one that has lost its disk takes the place of its former self.
- name: Remove an earlier member of this name that lost its data
  when: holdfast_lacks_control and not holdfast_machine.joining
  ansible.builtin.command:
    argv: ["{{ holdfast_command }}", member, remove, "{{ holdfast_name }}"]
  delegate_to: "{{ holdfast_speaker }}"
  register: holdfast_forgotten
  changed_when: holdfast_forgotten.rc == 0
  failed_when: holdfast_forgotten.rc != 0 and 'there is no control node' not in holdfast_forgotten.stderr

- name: Create a join token
  ansible.builtin.import_tasks: token.yml

- name: Join the cluster
  ansible.builtin.import_tasks: apply.yml
  vars:
    holdfast_action: join
    holdfast_more_flags: [--ignore-check=name]
