# `release` has already staged the files and written the scripts, so rpmbuild must not modify them.
%global __os_install_post %{nil}
%global debug_package %{nil}
%global _build_id_links none
# The only Python script runs just on cloud hosts, so the package must not require Python.
%global __requires_exclude python|/usr/bin/env
# Programs that were linked against Mesos' library cannot use ours, so do not claim to provide it.
%global __provides_exclude libmesos
%global _buildhost localhost
%global use_source_date_epoch_as_buildtime 1
%global clamp_mtime_to_source_date_epoch 1

Name: tepui
Version: @VERSION@
Release: 1
Summary: Cluster manager for services, jobs and Mesos frameworks
# This includes the licences of the crates and the font, which are in notices.xz.
License: Apache-2.0 AND BSD-2-Clause AND BSD-3-Clause AND Bitstream-Vera AND ISC AND MIT AND Unicode-3.0 AND Zlib
Group: System/Daemons
Packager: @MAINTAINER@
Requires: systemd
Requires(post,preun,postun): systemd
Recommends: ca-certificates containernetworking-plugins iptables bzip2 curl gzip tar unzip xz zstd
Recommends: iproute nftables conntrack-tools wireguard-tools
Recommends: tepui-libmesos restic
# Only load balancers need it.
Suggests: haproxy

%description
Tepui runs services and scheduled jobs in containers on a cluster of Linux
hosts. The package starts nothing: "tepui init" sets up the first host, and
"tepui join" adds further hosts.

%package mesos
Summary: Commands, units and configuration files of Mesos for Tepui
Group: System/Daemons
License: Apache-2.0
BuildArch: noarch
Requires: tepui >= %{version} bash hostname util-linux
Requires(post,preun,postun): systemd
Conflicts: chronos marathon mesos

%description mesos
With this package, Tepui runs under the names of Mesos, Marathon and Chronos,
and reads their files in /etc.

%if "@LIBRARY_GLIBC@" != ""
%package libmesos
Summary: Native library of Mesos' Java binding, for Tepui
Group: System/Libraries
Requires: glibc >= @LIBRARY_GLIBC@

%description libmesos
Spark and other frameworks load /usr/lib/tepui/libmesos.so instead of the
Mesos library. Agents pass it to their tasks. On other hosts, set
MESOS_NATIVE_JAVA_LIBRARY to that path.

%files libmesos -f %{_topdir}/tepui-libmesos.files
%endif

%install
cp -al %{_topdir}/root/. %{buildroot}

%post -f %{_topdir}/tepui.post
%preun -f %{_topdir}/tepui.preun
%postun -f %{_topdir}/tepui.postun
%files -f %{_topdir}/tepui.files

%post mesos -f %{_topdir}/tepui-mesos.post
%preun mesos -f %{_topdir}/tepui-mesos.preun
%postun mesos -f %{_topdir}/tepui-mesos.postun
%files mesos -f %{_topdir}/tepui-mesos.files
