- name: Download the package
  ansible.builtin.get_url:
    url: "{{ tepui_package }}"
    dest: "{{ tepui_file }}"
    checksum: sha256:{{ tepui_package_sha256 }}
    mode: "0644"
  when: "'://' in tepui_package"

- name: Copy the package
  ansible.builtin.copy: {src: "{{ tepui_package }}", dest: "{{ tepui_file }}", mode: "0644"}
  when: "'://' not in tepui_package"

- name: Verify the package
  ansible.builtin.command:
    cmd: sha256sum --check
    stdin: "{{ tepui_package_sha256 }}  {{ tepui_file }}"
  changed_when: false

- name: Install with apt
  when: ansible_facts.pkg_mgr == 'apt'
  block:
    # apt refuses to work after an interrupted installation.
    - name: Complete an interrupted installation
      ansible.builtin.command: dpkg --configure --pending
      register: tepui_pending
      changed_when: tepui_pending.stdout | length > 0
      failed_when: false
    - name: Install the dependencies of containers (apt)
      ansible.builtin.apt: {name: "{{ tepui_extra_packages }}", cache_valid_time: 3600}
      when: tepui_is_new and tepui_extra_packages | length > 0
    - name: Install the .deb
      ansible.builtin.apt: {deb: "{{ tepui_file }}", allow_downgrade: true}

- name: Install with dnf
  ansible.builtin.dnf:
    name: "{{ item }}"
    allow_downgrade: true
    # The package is unsigned, but its checksum was verified above.
    disable_gpg_check: "{{ item == tepui_file }}"
  loop: "{{ tepui_extra_packages + [tepui_file] }}"
  when: ansible_facts.pkg_mgr in ['dnf', 'dnf5']
