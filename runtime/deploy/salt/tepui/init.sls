# Installs Tepui, and begins a cluster or joins one. The pillar `tepui` has these keys:
#
#   package   The .deb or .rpm, as a path or a URL. Another version upgrades the host.
#   sha256    The checksum of that file.
#   first     Begins the cluster. It must be true on exactly one host.
#   join      The address of a master, for all other hosts.
#   token     From `tepui token create --join agent`, or `--join master`.
#   ip        The address at which other hosts reach this one. The first host needs it.
#   settings  Flags of the parts, such as `agent.attributes: rack:r1`.
#
# Only `package` and `sha256` affect a host that is set up. Its flags are then in node.toml.
{% set tepui = pillar['tepui'] %}
{% set file = {'Debian': '/var/cache/tepui.deb', 'RedHat': '/var/cache/tepui.rpm'}.get(grains['os_family'])
  or raise('tepui supports the families Debian and RedHat, not ' ~ grains['os_family']) %}
{% set config, token_file = '/var/lib/tepui/node/node.toml', '/run/tepui-join-token' %}

tepui-package:
  file.managed:
    - name: {{ file }}
    - source: {{ tepui['package'] | json }}
    # Salt ignores source_hash for a source in salt://.
    - source_hash: sha256={{ tepui['sha256'] }}
    - check_cmd: sh -c 'echo "{{ tepui['sha256'] }} $0" | sha256sum --check'
  pkg.installed:
    - sources: [tepui: {{ file }}]
    - require: [file: tepui-package, pkg: tepui-recommended]

# dpkg does not fetch what a package recommends.
tepui-recommended:
  pkg.installed:
    - pkgs: [ca-certificates, containernetworking-plugins, iptables]
    - resolve_capabilities: true

{% if not salt['file.file_exists'](config) %}
{% if not tepui.get('first') %}
{% if not (tepui.get('join') and tepui.get('token')) %}
{{ raise('this host is not set up: set tepui:join and tepui:token, or on one host tepui:first') }}
{% endif %}
# With contents_pillar the token is not in the rendered state, which Salt can log.
tepui-token:
  file.managed:
    - name: {{ token_file }}
    - contents_pillar: tepui:token
    - mode: '0600'
    - show_changes: false
    - require: [pkg: tepui-package]
    - require_in: [cmd: tepui-setup]
{% endif %}

# Without --no_start, init prints a token. A bare `join` starts the host and waits for it.
tepui-setup:
  cmd.run:
    - name: >-
        trap 'rm -f {{ token_file }}' EXIT; tepui
        {% if tepui.get('first') %}init{% else %}join {{ tepui['join'] | quote }} --token_file={{ token_file }}{% endif %}
        --no_start{% if tepui.get('ip') %} --ip={{ tepui['ip'] | quote }}{% endif %}
        {%- for flag, value in tepui.get('settings', {}).items() %}
        --set={{ (flag ~ '=' ~ (value if value is string else value | json)) | quote }}
        {%- endfor %}
        && tepui join
    - shell: /bin/sh
    - env: [HOME: /root]
    - require: [pkg: tepui-package]
    - require_in: [service: tepui.target]
{% endif %}

tepui.target:
  service.running:
    - enable: true
    - require: [pkg: tepui-package]
