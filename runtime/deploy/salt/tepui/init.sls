# Installs Tepui, and creates or joins a cluster. The pillar `tepui` has these keys:
#
#   package     The .deb or .rpm, as a path or a URL. Changing the version upgrades the host.
#   sha256      The checksum of that file.
#   first       Creates the cluster. Set it on exactly one host, and remove it afterwards.
#   join        The address of a master, for all other hosts.
#   token       From `tepui token create --join agent`, or `--join master`.
#   token_file  Instead of `token`: a file on the host that contains it. Salt never reads it.
#   ip          The address at which other hosts reach this one. Required on the first host.
#   settings    Flags of the components, such as `agent.attributes: rack:r1`.
#   recommended The packages that container images and networks require, instead of the default list.
#
# Once a host is set up, its flags are in node.toml. A run fails if `ip` or `settings` differ from
# it.
{% set tepui = pillar['tepui'] %}
{% for key in tepui if key not in ['package', 'sha256', 'first', 'join', 'token', 'token_file', 'ip', 'settings', 'recommended'] %}
{{ raise('the pillar tepui has the unknown key ' ~ key ~ ': the top of tepui/init.sls lists the keys') }}
{% endfor %}
{% set file = {'Debian': '/var/cache/tepui.deb', 'RedHat': '/var/cache/tepui.rpm'}.get(grains['os_family'])
  or raise('tepui supports the families Debian and RedHat, not ' ~ grains['os_family']) %}
{% if grains['os_family'] == 'Debian' %}
{% set of_family = ['conntrack', 'containernetworking-plugins', 'iptables'] %}
{% elif grains['os'] not in ['Fedora', 'Amazon'] and grains['osmajorrelease'] | int >= 10 %}
{# RHEL 10 has no package of the CNI plugins. Extract their own release into /opt/cni/bin. #}
{% set of_family = ['conntrack-tools', 'iptables-nft'] %}
{% else %}
{% set of_family = ['conntrack-tools', 'containernetworking-plugins', 'iptables-nft'] %}
{% endif %}
{% set recommended = tepui.get('recommended', ['ca-certificates', 'nftables', 'wireguard-tools'] + of_family) %}
{% set config, token_file = '/var/lib/tepui/node/node.toml', '/run/tepui-join-token' %}
{% set flags -%}
--no_start
{%- for flag, value in tepui.get('settings', {}).items() -%}
{{ ' --set=' ~ (flag ~ '=' ~ (value if value is string else value | json)) | quote }}
{%- endfor %}
{%- endset %}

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

# dpkg does not install recommended packages.
tepui-recommended:
  pkg.installed:
    - pkgs: {{ recommended | json }}

{% if salt['file.file_exists'](config) %}
{% if tepui.get('ip') %}
{% set moved = 'node.toml has a different ip than {0}: drain the host, and run tepui join --ip {0}'.format(tepui['ip']) %}
# `tepui join --ip` would change the host's address, even with test=True, so read the file instead.
tepui-address:
  cmd.run:
    - name: {{ ('echo ' ~ moved | quote ~ '; exit 1') | json }}
    - unless: {{ ('grep -qiE ' ~ ('^ip *= *.' ~ tepui['ip'] ~ '. *(#|$)') | quote ~ ' ' ~ config) | json }}
    - shell: /bin/sh
{% endif %}

# This only compares the flags. If they differ, it runs again as the command to report the error.
tepui-settings:
  cmd.run:
    - name: {{ ('tepui join ' ~ flags) | json }}
    - unless: {{ ('tepui join ' ~ flags) | json }}
    - shell: /bin/sh
    - env: [HOME: /root]
    - require: [service: tepui.target]
{% else %}
{% if not (tepui.get('first') or tepui.get('join') and (tepui.get('token') or tepui.get('token_file'))) %}
{{ raise('this host is not set up: set tepui:join and tepui:token_file or tepui:token, or on one host tepui:first') }}
{% endif %}
{% if not (tepui.get('first') or tepui.get('token_file')) %}
# contents_pillar keeps the token out of the rendered state, which Salt may log.
tepui-token:
  file.managed:
    - name: {{ token_file }}
    - contents_pillar: tepui:token
    - mode: '0600'
    - show_changes: false
    - require: [pkg: tepui-package]
    - require_in: [cmd: tepui-setup]
{% endif %}

# Without --no_start, init prints a token. `join` without arguments starts the host and waits for
# it.
tepui-setup:
  cmd.run:
    - name: >-
        trap 'rm -f {{ token_file }}' EXIT; tepui
        {% if tepui.get('first') %}init{% else %}join {{ tepui['join'] | quote }}
        --token_file={{ (tepui.get('token_file') or token_file) | quote }}{% endif %}
        {{ flags }}{% if tepui.get('ip') %} --ip={{ tepui['ip'] | quote }}{% endif %}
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
