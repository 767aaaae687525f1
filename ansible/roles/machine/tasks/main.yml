---
# Writes the settings from which `holdfast upgrade` renders a new release's units, and installs the
# units with which the cluster upgrades and reboots this machine.
- name: Create the settings directory
  ansible.builtin.file:
    path: /etc/holdfast
    state: directory
    mode: "0700"

- name: Store the machine's settings
  ansible.builtin.copy:
    dest: /etc/holdfast/machine.yaml
    content: "# Written by Ansible. Change the inventory instead.\n{{ machine_settings | to_nice_yaml }}"
    mode: "0600"

- name: Install the units that perform the cluster's requests
  ansible.builtin.template:
    src: "{{ item }}.j2"
    dest: "/etc/systemd/system/{{ item }}"
    mode: "0644"
  loop: [holdfast-machine.service, holdfast-machine.path]
  register: machine_units

- name: Watch for the cluster's requests
  when: not ansible_check_mode # the unit may not exist yet
  ansible.builtin.systemd_service:
    name: holdfast-machine.path
    enabled: true
    state: started
    daemon_reload: "{{ machine_units is changed }}"

- name: Flush the files, so that they survive a power failure
  ansible.builtin.command:
    argv: [sync, --file-system, /etc]
  changed_when: false
