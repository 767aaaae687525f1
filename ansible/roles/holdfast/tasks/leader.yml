---
# Sets holdfast_leads to whether this machine is the leader. It is false if there is no cluster yet.
- name: List the control nodes
  run_once: true
  ansible.builtin.command:
    argv: ["{{ holdfast_command }}", member, list]
  delegate_to: "{{ holdfast_speaker }}"
  check_mode: false
  changed_when: false
  failed_when: false
  register: holdfast_members

- name: Record whether this machine is the leader
  ansible.builtin.set_fact:
    holdfast_leads: >-
      {{ holdfast_members.stdout | default('')
         is search('^' + holdfast_name + ' +[0-9a-f]{16} +leader', multiline=true) }}
