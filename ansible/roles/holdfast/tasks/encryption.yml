---
# Sets the mode of the ClusterNetwork. The nodes then switch by themselves.
- name: Set the encryption between nodes
  ansible.builtin.command:
    argv: ["{{ holdfast_command }}", network, encryption, "{{ holdfast_encryption }}", --no-wait]
  register: holdfast_encrypted
  changed_when: "'unchanged' not in holdfast_encrypted.stdout_lines[0]"
  any_errors_fatal: true
