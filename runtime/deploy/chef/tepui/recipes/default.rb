require 'shellwords'
tepui = node['tepui']
raise 'set the attributes tepui.package and tepui.sha256' unless tepui['package'] && tepui['sha256']
unknown = tepui.keys - %w(package sha256 first join token_item ip settings recommended)
raise "tepui has no attribute #{unknown.first}: see attributes/default.rb" unless unknown.empty?
raise 'tepui supports the families debian and rhel' unless platform_family?('debian', 'rhel')

debian = platform_family?('debian')
cached = "#{Chef::Config[:file_cache_path]}/tepui.#{debian ? 'deb' : 'rpm'}"

# dpkg and rpm do not install recommended packages, and a new machine has no package lists yet.
apt_update 'tepui' if debian
package tepui['recommended'].to_a unless tepui['recommended'].empty?

remote_file cached do
  source tepui['package'].sub(%r{\A/}, 'file:///')
  checksum tepui['sha256']
  # After "304 Not Modified", Chef would keep a file with another checksum.
  use_conditional_get false
  backup false
end

# With :install, dpkg_package would keep whichever version is already installed.
declare_resource(debian ? :dpkg_package : :rpm_package, 'tepui') do
  source cached
  action :upgrade
end

flags = tepui['settings'].map { |flag, value| "--set=#{flag}=#{value}" }
ip = tepui['ip']
config = '/var/lib/tepui/node/node.toml'

if ::File.exist?(config)
  # `tepui join --ip` would change the host's address, so read the file instead.
  if ip && !::File.read(config).match?(/^ip *= *["']#{Regexp.escape(ip)}["']/i)
    raise "node.toml has a different ip than #{ip}: drain the host, and run tepui join --ip #{ip}"
  end

  # This only compares the flags. If they differ, it runs again as the command to report the error.
  compare = "tepui join --no_start #{flags.shelljoin}"
  execute 'compare the settings of tepui' do
    command compare
    environment 'HOME' => '/root'
    not_if compare
  end
else
  raise 'this host is not set up: set tepui.join, or on one host tepui.first' unless tepui['first'] || tepui['join']

  flags << "--ip=#{ip}" if ip
  token_file = '/run/tepui-join-token'
  arguments = tepui['first'] ? ['init'] : ['join', tepui['join'], "--token_file=#{token_file}"]

  # The token is not an attribute, because the Chef server stores attributes. A sensitive `execute`
  # would hide errors.
  file token_file do
    content lazy { data_bag_item(*tepui['token_item'])['token'] }
    mode '0600'
    sensitive true
    backup false
    not_if { tepui['first'] }
    # Delayed notifications also run after a failure.
    notifies :delete, "file[#{token_file}]", :delayed
  end

  # Without --no_start, init prints a token. `join` without arguments starts the host and waits for
  # it.
  execute 'set up tepui' do
    command "tepui #{(arguments + flags).shelljoin} --no_start && tepui join"
    environment 'HOME' => '/root'
  end
end

systemd_unit('tepui.target') { action [:enable, :start] }
