# Used by `packages`, which defines version, tree and scripts.
Name: namesrv
Version: %{version}
Release: 1
Summary: NameServer for Apache RocketMQ
License: Apache-2.0
Requires(pre): /usr/sbin/useradd

%description
Takes the place of the Java NameServer: same port, same settings, same files.

%install
cp -a %{tree}/. %{buildroot}

%pre -f %{scripts}/prepare
%post -f %{scripts}/installed
%preun -f %{scripts}/remove

%files
/usr/bin/namesrv*
/usr/lib/systemd/system/namesrv.service
/usr/share/bash-completion/completions/namesrv
/usr/share/zsh/site-functions/_namesrv
/usr/share/fish/vendor_completions.d/namesrv.fish
%config(noreplace) /etc/rocketmq/namesrv.properties
%license /usr/share/doc/namesrv/copyright
