- name: Find the distribution and its package manager
  ansible.builtin.setup:
    gather_subset: ["!all", "!min", distribution, pkg_mgr]

- name: Inspect the host  # noqa: risky-shell-pipe (dash has no pipefail)
  ansible.builtin.shell: |
    [ -e {{ tepui_folder }} ] || exit 0
    cd {{ tepui_folder }} || exit 1
    [ -e security/host.key ] && echo key
    [ -e node.toml ] || exit 0
    echo joined
    grep -q '^\[master\]' node.toml && echo master
    systemctl is-active --quiet tepui.target && echo active
    sed -n 's/^\[\(.*\)\]$/tepui-\1/p' node.toml | xargs -n 1 systemctl is-active --quiet && echo complete
    sha256sum --check --status ansible.done 2>/dev/null && cut -d ' ' -f 1 ansible.done ansible.package
    true
  register: tepui_found
  changed_when: false
  check_mode: false

- name: Read the host's settings
  ansible.builtin.import_tasks: settings.yml

- name: Compare the host with the inventory
  ansible.builtin.set_fact:
    tepui_is_new: "{{ 'joined' not in tepui_found.stdout_lines }}"
    tepui_is_active: "{{ 'active' in tepui_found.stdout_lines }}"
    tepui_is_current: "{{ ['complete', tepui_config_sum, tepui_package_sha256] is subset(tepui_found.stdout_lines) }}"
  changed_when: ansible_check_mode and not tepui_is_current

- name: Check the inventory
  ansible.builtin.assert:
    that:
      - ansible_facts.pkg_mgr in ['apt', 'dnf', 'dnf5']
      - tepui_package | length > 0 and tepui_package_sha256 is match('[0-9a-f]{64}$')
      - tepui_ip is match('([0-9.]+|[0-9a-f]*:[0-9a-f:]+)$')
      - tepui_is_new or tepui_is_master == ('master' in tepui_found.stdout_lines)
    fail_msg: >-
      Each host requires apt or dnf, tepui_package, tepui_package_sha256, and an IP address in tepui_ip.
      To move a host into or out of tepui_masters, first remove it with the group tepui_removed.
    quiet: true

- name: Stop here in check mode
  ansible.builtin.meta: end_play
  when: ansible_check_mode

# Hosts that are not running can be installed in parallel.
- name: Install a new or stopped host
  ansible.builtin.include_tasks: install.yml
  when: not tepui_is_active

- name: Start a stopped host
  ansible.builtin.include_tasks: start.yml
  when: not tepui_is_active and not tepui_is_new

# A host that is unreachable or excluded by --limit has no tepui_is_new. It may already be in a
# cluster, so it must not count as new.
- name: Create a cluster if no host belongs to one
  when:
    - inventory_hostname == tepui_master_hosts[0] and not tepui_leaving
    - tepui_hosts | map('extract', hostvars, 'tepui_is_new') | map('default', false) is all
  block:
    - name: Create the cluster
      ansible.builtin.command:
        cmd: tepui init {{ tepui_setup_flags }}
        creates: "{{ tepui_folder }}/node.toml"
      environment: {HOME: /root}
      register: tepui_founding
    - name: Start the first master
      ansible.builtin.include_tasks: start.yml

- name: Find the cluster
  ansible.builtin.import_tasks: find.yml

- name: Join the cluster
  ansible.builtin.include_tasks: join.yml
  when: tepui_is_new and tepui_founding is skipped

- name: Find the leader
  ansible.builtin.command: tepui masters list --json
  environment: "{{ tepui_environment }}"
  delegate_to: "{{ tepui_helper }}"
  register: tepui_members
  changed_when: false
  when: tepui_is_master and tepui_is_active and not tepui_is_current

# Ansible skips a host that has failed, so the agents would end up newer than that master.
- name: Refuse an upgrade that would skip a master
  ansible.builtin.assert:
    that: lost | length == 0
    fail_msg: No host is upgraded, because {{ lost | join(', ') }} failed. Fix it, or list it in tepui_removed.
    quiet: true
  vars:
    lost: "{{ tepui_master_hosts | intersect(ansible_play_hosts_all) | difference(ansible_play_hosts) }}"
  when: tepui_is_active and tepui_package_sha256 not in tepui_found.stdout_lines

- name: Sort the outdated hosts
  ansible.builtin.group_by:
    key: tepui_outdated_{{ 'agent' if not tepui_is_master else 'leader' if own.leads else 'follower' if own.answers else 'silent' }}
  vars:
    own: >-
      {{ (tepui_members.stdout | from_json).masters | selectattr('address', 'match', tepui_own_address)
      | first | default({'leads': false, 'answers': false}) }}
  changed_when: false
  when: tepui_is_active and not tepui_is_current
