---
# A control node may work again only once the others are repaired, so a failure is tried again.
- name: Record the machine's address
  ansible.builtin.set_fact:
    holdfast_own_address: "{{ holdfast_address }}"

- name: Run holdfast repair
  vars:
    # The package's command passes on to the current release, and works even if that is lost.
    holdfast_repair: >-
      {{ ['holdfast', 'repair', '--dry-run' if ansible_check_mode else '--yes']
         + ([] if holdfast_follow_address else [holdfast_address, holdfast_ipv6_address])
           | select | map('regex_replace', '^', '--address=') | list
         + holdfast_groups.control | map('extract', hostvars) | selectattr('holdfast_own_address', 'defined')
           | map(attribute='holdfast_own_address') | map('regex_replace', '^', '--server=') | list }}
  check_mode: false
  throttle: 1
  block:
    - name: Repair the machine
      ansible.builtin.command:
        argv: "{{ holdfast_repair }}"
      register: holdfast_repaired
      changed_when: "'Plan:' in holdfast_repaired.stdout"
      failed_when: false

    - name: Print the problems and plans
      when: "'Problem:' in holdfast_repaired.stdout"
      ansible.builtin.debug:
        msg: "{{ holdfast_repaired.stdout_lines }}"

    - name: Try again now that the other machines are repaired
      when: holdfast_repaired.rc != 0
      ansible.builtin.command:
        argv: "{{ holdfast_repair }}"
      register: holdfast_repeated
      changed_when: "'Plan:' in holdfast_repeated.stdout"
