- name: Wait until all other masters vote
  ansible.builtin.command: tepui masters --json
  environment: "{{ tepui_environment }}"
  register: tepui_votes
  until: >-
    tepui_votes.rc == 0 and tepui_votes.stdout_lines | map('from_json') | rejectattr('address', 'match', tepui_own_address)
    | map('dict2items') | flatten | selectattr('key', 'in', ['answers', 'votes']) | map(attribute='value') is all
  retries: "{{ tepui_timeout | int // 2 }}"
  delay: 2
  changed_when: false
  when: tepui_is_master

- name: Save the registry
  ansible.builtin.command: tepui masters save /root/before-{{ tepui_package_sha256[:8] }}.tepui
  args: {creates: "/root/before-{{ tepui_package_sha256[:8] }}.tepui"}
  environment: "{{ tepui_environment }}"
  when: tepui_is_master and tepui_package_sha256 not in tepui_found.stdout_lines

# The package restarts the units that run.
- name: Install the new package
  ansible.builtin.include_tasks: install.yml
  when: tepui_package_sha256 not in tepui_found.stdout_lines

- name: Start the upgraded host
  ansible.builtin.import_tasks: start.yml
