# A host that already has a key is resuming an interrupted join, so it is allowed.
- name: Refuse a host that has lost its disk
  ansible.builtin.assert:
    that: "'key' in tepui_found.stdout_lines or not tepui_known | selectattr('names', 'contains', tepui_ip) | list"
    fail_msg: >-
      The cluster has a host at {{ tepui_ip }}, but {{ tepui_folder }} is empty. Mount its disk. If
      the disk is lost, run once with this host in tepui_removed, and then again without it.
    quiet: true

- name: Create a token for this host
  ansible.builtin.command: >-
    tepui token create --join={{ 'master' if tepui_is_master else 'agent' }} --uses=1
    --ttl={{ tepui_token_ttl | quote }} --note={{ ('Ansible: ' ~ inventory_hostname) | quote }} --json
  environment: "{{ tepui_environment }}"
  delegate_to: "{{ tepui_helper }}"
  register: tepui_token
  changed_when: true
  failed_when: false
  no_log: true

- name: Join
  ansible.builtin.command:
    cmd: tepui join {{ (tepui_token.stdout | from_json).join.split()[2] }} --token_file=/dev/stdin {{ tepui_setup_flags }}
    stdin: "{{ (tepui_token.stdout | from_json).token }}"
    creates: "{{ tepui_folder }}/node.toml"
  register: tepui_joining
  failed_when: false
  no_log: true
  when: tepui_token.rc == 0

# no_log also hides errors. Tepui's errors never contain a token, so it is safe to print them.
- name: Report why the join failed
  ansible.builtin.fail:
    msg: "{{ tepui_token.stderr }} {{ tepui_joining.stderr | default('') }}"
  when: tepui_joining.rc | default(1) != 0

- name: Start the new host
  ansible.builtin.import_tasks: start.yml
