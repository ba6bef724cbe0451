tepui_folder: /var/lib/tepui/node
tepui_file: /var/cache/tepui-ansible.{{ 'deb' if ansible_facts.pkg_mgr == 'apt' else 'rpm' }}
tepui_is_master: "{{ 'tepui_masters' in group_names }}"
tepui_leaving: "{{ groups.tepui_removed | default([]) }}"
tepui_master_hosts: "{{ groups.tepui_masters | reject('in', tepui_leaving) | list }}"
tepui_hosts: "{{ (groups.tepui_masters + groups.tepui_agents | default([])) | unique | reject('in', tepui_leaving) | list }}"

# RHEL 10 has no package of the CNI plugins. Extract their own release into /opt/cni/bin.
tepui_lacks_cni_package: >-
  {{ ansible_facts.distribution not in ['Fedora', 'Amazon'] and ansible_facts.distribution_major_version | int >= 10 }}
tepui_packages_of_family: >-
  {{ ['conntrack', 'containernetworking-plugins', 'iptables'] if ansible_facts.pkg_mgr == 'apt'
  else ['conntrack-tools', 'iptables-nft'] + ([] if tepui_lacks_cni_package | bool else ['containernetworking-plugins']) }}

# The role's defaults are not visible in other hosts' variables.
tepui_addresses: >-
  {% for host in tepui_master_hosts | map('extract', hostvars) -%}
  {{ host.tepui_ip | default(host.ansible_host) | default(host.inventory_hostname) | regex_replace('^(.*:.*)$', '[\1]') -}}
  :{{ host.tepui_master.port | default(5050) }}{{ '' if loop.last else ',' }}{% endfor %}

# A host keeps one of these settings only if its file already has it. `tepui init` writes the role.
# Release 0.4.0 wrote the others too, and a host that still runs it is unsafe without them.
tepui_init_settings:
  - {part: master, key: agent_ping_timeout, value: 3secs}
  - {part: master, key: mass_failure_timeout, value: 10mins}
  - {part: master, key: secret_history, value: 5}
  - {part: master, key: offer_timeout, value: 30secs}
  - {part: master, key: hold_timeout, value: 5mins}
  - {part: master, key: agent_order, value: gpupacking}
  - {part: service, key: keep_volumes, value: 7days}
  - {part: service, key: reclaim_volumes, value: false}
  - {part: service, key: require_balance_permission, value: true}
  - {part: service, key: defaults, value: "0.4"}
  - {part: cron, key: defaults, value: "0.4"}
  - {part: cron, key: mesos_role, value: batch}
tepui_kept_settings: >-
  {% set kept = {'master': {}, 'agent': {}, 'service': {}, 'cron': {}} -%}
  {% for one in tepui_init_settings if one.part ~ '.' ~ one.key in tepui_stored_flags.stdout_lines -%}
  {% set _ = kept[one.part].update({one.key: one.value}) -%}
  {% endfor %}{{ kept }}

# The schedulers get the same role and user as from `tepui init`.
tepui_tables:
  master: "{{ tepui_kept_settings.master | combine(tepui_master) }}"
  agent: "{{ tepui_kept_settings.agent | combine(tepui_agent) }}"
  service: "{{ {'mesos_role': 'services', 'mesos_user': 'nobody'} | combine(tepui_kept_settings.service, tepui_service) }}"
  cron: "{{ {'mesos_user': 'nobody'} | combine(tepui_kept_settings.cron, tepui_cron) }}"
tepui_parts: "{{ ['master', 'service', 'cron'] * (tepui_is_master | int) + ['agent'] * ('tepui_agents' in group_names) | int }}"
tepui_config_sum: "{{ lookup('ansible.builtin.template', 'node.toml.j2') | hash('sha256') }}"

# Pass only the flags that define the host's identity on the command line. Others may be passwords.
tepui_setup_flags: >-
  --no_start --ip={{ tepui_ip | quote }}
  {% for part in tepui_parts %}{% for key, value in tepui_tables[part].items()
  if key in ['port', 'http_port', 'advertise_ip', 'advertise_port', 'hostname', 'certificate_lifetime'] %}
  --set={{ (part ~ '.' ~ key ~ '=' ~ value) | quote }} {% endfor %}{% endfor %}

tepui_login: tepui whoami >/dev/null 2>&1 || tepui login "$TEPUI_MASTER" --security_dir {{ tepui_folder }}/security >&2
tepui_environment: {HOME: /root, TEPUI_MASTER: "{{ tepui_addresses }}"}
tepui_own_address: '\[?{{ tepui_master.advertise_ip | default(tepui_ip) | regex_escape }}\]?:\d+$'
