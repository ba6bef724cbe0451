name 'tepui'
description 'Installs Tepui, and creates or joins a cluster'
version '1.0.0'
chef_version '>= 16'
%w(debian ubuntu redhat rocky almalinux).each { |platform| supports platform }
