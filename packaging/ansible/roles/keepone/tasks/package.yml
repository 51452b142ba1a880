---
# An installed package is never replaced, because a cluster is upgraded one node at a time.
- name: Check whether keepone is installed
  ansible.builtin.command: dpkg-query --show --showformat=${db:Status-Status} keepone
  register: keepone_installed
  changed_when: false
  failed_when: false
  check_mode: false

- name: Install keepone from the apt sources
  ansible.builtin.apt:
    name: keepone
    update_cache: true
  when: keepone_installed.stdout != 'installed' and keepone_package | length == 0

- name: Install keepone from its package file
  when: keepone_installed.stdout != 'installed' and keepone_package | length > 0
  block:
    - name: Copy the package
      ansible.builtin.copy:
        src: "{{ keepone_package }}"
        dest: /var/cache/apt/archives/keepone-from-ansible.deb
        mode: "0644"

    - name: Install the package with its dependencies
      ansible.builtin.apt:
        deb: /var/cache/apt/archives/keepone-from-ansible.deb
      when: not ansible_check_mode
