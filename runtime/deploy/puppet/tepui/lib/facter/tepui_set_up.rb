Facter.add(:tepui_set_up) do
  setcode { File.exist?('/var/lib/tepui/node/node.toml') }
end
