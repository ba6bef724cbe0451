#cloud-config
# For Debian and Ubuntu. Fill in the five placeholders; leave the store or the token empty.
write_files:
  - path: /etc/tepui/cloud.env
    permissions: "0600"
    content: |
      TEPUI_CLOUD_MASTERS=${masters}
      TEPUI_CLOUD_STORE=${store}
      TEPUI_CLOUD_TOKEN=${token}
  # Unlike runcmd, this runs again at the next boot if it was interrupted.
  - path: /var/lib/cloud/scripts/per-boot/tepui
    permissions: "0755"
    content: |
      #!/bin/sh -e
      [ ! -e /var/lib/tepui/node/node.toml ] || exit 0
      export DEBIAN_FRONTEND=noninteractive
      deb=/var/cache/tepui.deb tries=0
      case '${store}' in aws:*) sdk=python3-boto3 ;; esac
      # Tepui comes last, so that it is installed only if the rest is.
      until dpkg -s tepui 2>/dev/null | grep -q 'ok installed'; do
        [ $((tries += 1)) -le 30 ] || { echo 'cannot install Tepui; reboot to try again'; exit 1; }
        curl -fsSL --max-time 600 -o $deb '${package_url}' &&
          echo "${package_sha256}  $deb" | sha256sum --check && dpkg --configure -a &&
          apt-get update && apt-get install -y iptables $sdk && apt-get install -y $deb || sleep 10
      done
      systemctl enable --now --no-block tepui-cloud.service
