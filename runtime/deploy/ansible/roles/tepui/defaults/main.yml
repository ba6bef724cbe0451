# The .deb or .rpm, as a URL or a path on the controller, and its SHA-256. Another package upgrades
# the hosts one after the other.
tepui_package: ""
tepui_package_sha256: ""

# What images and networks of containers need. The package only recommends them.
tepui_extra_packages: [ca-certificates, containernetworking-plugins, iptables]

# The IP address at which the other hosts reach this one. Set it in the inventory.
tepui_ip: "{{ ansible_host | default(inventory_hostname) }}"

# The tables of node.toml, such as {attributes: "rack:r1"}. Set them in the inventory. A change
# restarts the hosts one after the other, but no task.
tepui_master: {}
tepui_agent: {}
tepui_service: {}
tepui_cron: {}

# How long a join token is valid. Each one serves one host.
tepui_token_ttl: 10m

# The longest wait for a drain, for the masters or for the apps, in seconds.
tepui_timeout: 300

# Whether a removal or an upgrade waits until all apps are healthy again, before the next host.
tepui_wait_for_apps: true
