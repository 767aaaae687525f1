---
# Sets holdfast_system to the text of /etc/os-release, followed by the path of python3 if there is
# one, and holdfast_machine to the parts of Holdfast that the machine has. The only change that
# these tasks make is to install Python if it is missing.
#
# The filters system_mistake and cluster_mistake return an error message, or '' if all is well.
- name: Detect the operating system
  ansible.builtin.raw: cat /etc/os-release; command -v python3 || true
  check_mode: false
  changed_when: false
  register: holdfast_asked

- name: Remember it
  ansible.builtin.set_fact:
    holdfast_system: "{{ holdfast_asked.stdout }}"

- name: Fail on unsupported operating systems
  when: holdfast_groups | holdfast.cluster.system_mistake(hostvars) != ''
  run_once: true
  ansible.builtin.fail:
    msg: "{{ holdfast_groups | holdfast.cluster.system_mistake(hostvars) }}"

# apt does not wait for the lock of its lists. A proxy's password must not be on a command line.
- name: Install Python
  when: "'/python3' not in holdfast_system"
  ansible.builtin.raw: >-
    export LC_ALL=C DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1
    {{ 'http_proxy=' + holdfast_http_proxy | quote if holdfast_http_proxy and '@' not in holdfast_http_proxy else '' }};
    for _ in $(seq 150); do apt-get -q update 2>&1 | grep 'Could not get lock' || break; sleep 2; done;
    apt-get -q -y -o DPkg::Lock::Timeout=300 install --no-remove --no-install-recommends python3
  changed_when: true

- name: Report that check mode needs Python
  when: ansible_check_mode and '/python3' not in holdfast_system
  ansible.builtin.debug:
    msg: Python would be installed, followed by everything else; check mode cannot show more without Python
  changed_when: true

- name: Skip machines without Python
  when: ansible_check_mode and '/python3' not in holdfast_system
  ansible.builtin.meta: end_host

- name: Inspect the machine
  holdfast.cluster.machine_info:
  register: holdfast_machine

- name: Fail if a second cluster might be created
  when:
    - holdfast_restore | default('') == ''
    - holdfast_groups | holdfast.cluster.cluster_mistake(hostvars) != ''
  run_once: true
  ansible.builtin.fail:
    msg: "{{ holdfast_groups | holdfast.cluster.cluster_mistake(hostvars) }}"
