# The .deb or .rpm, as a URL or a path on the controller, and its SHA-256. Changing the package
# upgrades the hosts one at a time.
tepui_package: ""
tepui_package_sha256: ""

# Packages that container images and networks require. Tepui's package only recommends them.
tepui_extra_packages: "{{ ['ca-certificates', 'nftables', 'wireguard-tools'] + tepui_packages_of_family }}"

# The IP address at which the other hosts reach this one. Set it in the inventory.
tepui_ip: "{{ ansible_host | default(inventory_hostname) }}"

# The tables of node.toml, such as {attributes: "rack:r1"}. Set them in the inventory. A change
# restarts the hosts' components, one host at a time, but does not restart tasks.
tepui_master: {}
tepui_agent: {}
tepui_service: {}
tepui_cron: {}

# How long a join token is valid. Each host gets its own token.
tepui_token_ttl: 10m

# The timeout for a drain, and for waiting for the masters or the apps, in seconds.
tepui_timeout: 300

# Whether a removal or upgrade waits for all apps to be healthy before it moves to the next host.
tepui_wait_for_apps: true
