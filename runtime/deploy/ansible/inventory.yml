# An example. roles/tepui/defaults/main.yml describes all variables.
all:
  vars:
    ansible_pipelining: true
    tepui_package: /srv/packages/tepui_0.4.0_amd64.deb
    tepui_package_sha256: the sum from SHA256SUMS
  children:
    tepui_masters:
      hosts: {10.0.0.1: {}, 10.0.0.2: {}, 10.0.0.3: {}}
    # A master runs tasks only if it is listed here too.
    tepui_agents:
      hosts:
        10.0.0.4: {}
        10.0.0.5:
          tepui_agent: {attributes: "rack:r2"}
    # These hosts are drained and permanently revoked, even if they are down or in another group.
    tepui_removed:
      hosts: {}
