---
# Installs the release and the packages that it needs. Running programs are not affected.
# holdfast_kubeconfig_mistake is the reason why the kubeconfig must not be updated, or "".
- name: Fail if the kubeconfig belongs to another cluster
  when: holdfast_kubeconfig_mistake != ''
  run_once: true
  ansible.builtin.fail:
    msg: "{{ holdfast_kubeconfig }} {{ holdfast_kubeconfig_mistake }}: set holdfast_kubeconfig to another file"
  vars:
    holdfast_kubeconfig_mistake: >-
      {{ lookup('ansible.builtin.file', holdfast_kubeconfig, errors='ignore')
         | holdfast.cluster.kubeconfig_mistake(
             holdfast_groups.control | map('holdfast.cluster.address', hostvars) | list) }}

# holdfast_release differs from the manifest's only if you asked for a rollback to that release.
- name: Fail if the cluster's own upgrade would be undone
  when:
    - holdfast_machine.self_installed
    - not holdfast_allow_downgrade | bool
    - holdfast_release == holdfast_manifest.release
    - holdfast_release | holdfast.cluster.may_be_older_than(holdfast_machine.release)
  any_errors_fatal: true
  ansible.builtin.fail:
    msg: >-
      {{ inventory_hostname }} runs {{ holdfast_machine.release }}, which Ansible did not install, and
      {{ holdfast_release }} may be older: set holdfast_package to the package that it runs, or pass
      -e holdfast_allow_downgrade=true

# In check mode, the module's diff.after is empty if there is nothing to install.
- name: Check whether the release is installed
  holdfast.cluster.release: &release
    release: "{{ holdfast_release }}"
    packages: "{{ (['haproxy'] if holdfast_is_gateway else []) + ([] if holdfast_package else ['restic']) }}"
    http_proxy: "{{ holdfast_http_proxy or '' }}"
    no_proxy: "{{ holdfast_no_proxy }}"
    bundle: /var/cache/holdfast-bundle.tar
  check_mode: true
  diff: false
  changed_when: false
  register: holdfast_installed

- name: Fail if the bundle or package is older than these playbooks
  when: not holdfast_installed.is_staged and not holdfast_manifest.installer | default(0)
  any_errors_fatal: true
  ansible.builtin.fail:
    msg: >-
      {{ holdfast_bundle_file }} holds {{ holdfast_manifest.release }}, which is older than these
      playbooks: build it again in this checkout, or use the playbooks of that release

- name: Copy the bundle
  when: holdfast_installed.diff.after != ''
  ansible.builtin.copy:
    src: "{{ holdfast_bundle_file }}"
    dest: /var/cache/holdfast-bundle.tar
    mode: "0600"
  diff: false

- name: Install the release
  when: holdfast_installed.diff.after != ''
  holdfast.cluster.release: *release
