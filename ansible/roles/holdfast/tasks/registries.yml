---
# Applies holdfast_registries. If it was never set for a machine, containerd is left unchanged.
- name: Check for earlier registry settings
  ansible.builtin.stat:
    path: /etc/holdfast/registries.yaml
  register: holdfast_registries_file

- name: Apply the registry settings
  when: holdfast_registries != {} or holdfast_registries_file.stat.exists
  block:
    - name: Create the settings directory
      ansible.builtin.file:
        path: /etc/holdfast
        state: directory
        mode: "0700"

    - name: Store the registry settings
      ansible.builtin.copy:
        dest: /etc/holdfast/registries.yaml
        content: "{{ holdfast_registries | to_nice_json }}\n"
        mode: "0600"

    # After a rollback, the installed release may lack `image registries`. The task then succeeds
    # without changing the hosts files.
    - name: Write containerd's hosts files
      when: not ansible_check_mode
      ansible.builtin.command:
        argv: ["{{ holdfast_staged_command }}", image, registries, /etc/holdfast/registries.yaml]
      register: holdfast_hosts_files
      changed_when: "'changed' in holdfast_hosts_files.stdout"
      failed_when: holdfast_hosts_files.rc != 0 and 'No such command' not in holdfast_hosts_files.stderr

    # A restart is needed only when the command above has just pointed containerd's configuration at
    # the hosts directory. containerd reads later changes to the hosts files at each pull.
    # Containers keep running, also Docker's, whose unit a plain restart might stop.
    - name: Restart containerd
      when: "'restart containerd' in holdfast_hosts_files.stdout | default('')"
      throttle: 1
      ansible.builtin.command: # noqa: command-instead-of-module
        argv: [systemctl, restart, --job-mode=ignore-requirements, containerd]
      changed_when: true
