---
# Bootstraps, updates or joins a control node. Running control nodes are updated one at a time, so
# the others keep serving. holdfast_machine.control is true if this machine already has a control
# node's data. holdfast_speaker is the control node that runs cluster commands, and
# holdfast_tells is true for release 0.2 and later, which have the command `member wait`.
- name: Wait until the cluster has a quorum without this control node
  when: holdfast_machine.control and holdfast_tells
  ansible.builtin.command:
    argv: ["{{ holdfast_command }}", member, wait, --spare, "{{ holdfast_name }}", --timeout, 2m]
  changed_when: false

- name: Bootstrap from a backup
  when:
    - holdfast_restore | default('') != ''
    - not holdfast_machine.control
    - holdfast_speaker == inventory_hostname
  ansible.builtin.include_tasks: restore.yml

- name: Run the control node
  when: holdfast_machine.control or holdfast_speaker == inventory_hostname
  holdfast.cluster.program:
    name: control
    unit: "{{ control_unit }}"
    release: "{{ holdfast_release }}"
    # `first` holds the settings for a first start. Without it, a control node with no data fails.
    first: "{{ omit if holdfast_machine.control else {} }}"

- name: Join the control node to the cluster
  when: not holdfast_machine.control and holdfast_speaker != inventory_hostname
  ansible.builtin.include_tasks: join.yml

- name: Wait until the control node is a voting member
  when: holdfast_tells
  ansible.builtin.command:
    argv: ["{{ holdfast_command }}", member, wait, "{{ holdfast_name }}", --timeout, 5m]
  changed_when: false
