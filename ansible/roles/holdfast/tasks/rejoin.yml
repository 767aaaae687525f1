---
# Joins the node again to get a new certificate, and then revokes its older ones. Pods keep running.
- name: Create a join token
  ansible.builtin.import_tasks: token.yml

- name: Replace the node's credentials
  vars:
    holdfast_join: "{{ [holdfast_command, 'join', '--token-file=-'] + holdfast_ignore_flags }}"
  block:
    - name: Check that the node can join
      ansible.builtin.command:
        argv: "{{ holdfast_join + ['--check'] }}"
        stdin: "{{ holdfast_token.stdout | default('') }}"
      changed_when: false
      no_log: true

    - name: Delete the old credentials
      ansible.builtin.file:
        path: /var/lib/holdfast/node/credentials
        state: absent

    - name: Join the cluster
      ansible.builtin.command:
        argv: "{{ holdfast_join }}"
        stdin: "{{ holdfast_token.stdout | default('') }}"
      changed_when: true
      no_log: true
  rescue:
    - name: Report why the node did not join
      ansible.builtin.fail:
        msg: "{{ ansible_failed_result.stdout | default('') }} {{ ansible_failed_result.stderr | default('') }}"

- name: Revoke the node's older certificates
  ansible.builtin.import_tasks: revoke.yml
  vars:
    holdfast_revoked: "node/{{ holdfast_name }}"
