name 'tepui'
description 'Installs Tepui, and begins a cluster or joins one'
version '1.0.0'
chef_version '>= 16'
%w(debian ubuntu redhat rocky almalinux).each { |platform| supports platform }
