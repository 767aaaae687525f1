---
# Creates this control node's initial data from the backup file holdfast_restore.
- name: Run the preflight check
  ansible.builtin.import_tasks: apply.yml
  vars:
    holdfast_action: create
    holdfast_only_compare: true

- name: Create the data directory
  ansible.builtin.file:
    path: /var/lib/holdfast
    state: directory
    mode: "0700"

- name: Restore the backup
  block:
    - name: Copy the backup
      ansible.builtin.copy:
        src: "{{ holdfast_restore }}"
        dest: /var/lib/holdfast/restoring.backup
        mode: "0600"
      diff: false

    - name: Restore the store from the backup
      ansible.builtin.command:
        argv:
          - "{{ holdfast_staged_command }}"
          - backup
          - restore
          - /var/lib/holdfast/restoring.backup
          - --data-dir=/var/lib/holdfast
        creates: /var/lib/holdfast/control
  always:
    - name: Delete the copy
      ansible.builtin.file:
        path: /var/lib/holdfast/restoring.backup
        state: absent
