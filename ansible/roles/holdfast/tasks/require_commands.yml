---
- name: Fail if the machine's release has no `join` and `leave`
  when: holdfast_machine.release | default('') is match('0\.[12]\.')
  any_errors_fatal: true
  ansible.builtin.fail:
    msg: >-
      {{ inventory_hostname }} runs {{ holdfast_machine.release }}, which is too old for this playbook:
      run upgrade.yml first, or use the playbooks of that release
