#!/bin/bash
# Makes a node of the lab a KVM host of a real OpenNebula, and then runs its sshd. The node's root is new after each boot.
set -eu
files=${0%/*}
kept=/var/lib/kvm-host # survives a power cut
secret=$(cat "$files/secret-uuid")

add_user() { # name, ID, home, shell
	getent passwd "$1" >/dev/null || useradd --system --non-unique --uid "$2" --user-group --no-create-home --home-dir "$3" --shell "$4" --password '*' "$1"
}

# install_once creates what OpenNebula's package for hosts and an administrator would.
install_once() {
	mkdir -p $kept/{home/.ssh,home/datastores,tmp,libvirt-cache}
	chmod 1777 $kept/tmp
	cp "$files/oneadmin.pub" $kept/home/.ssh/authorized_keys
	echo 'StrictHostKeyChecking accept-new' >$kept/home/.ssh/config
	chown -R oneadmin: $kept/home
	ssh-keygen -q -t ed25519 -N '' -f $kept/host-key
}

start_libvirt() {
	cat >/etc/libvirt/qemu.conf <<-END
		user = "oneadmin"
		group = "oneadmin"
		swtpm_user = "oneadmin"
		swtpm_group = "oneadmin"
		dynamic_ownership = 0
		remember_owner = 0
		cgroup_controllers = []
		namespaces = []
		security_driver = "none"
		seccomp_sandbox = 0
		stdio_handler = "file"
		max_core = 0
	END
	cat >/etc/libvirt/libvirtd.conf <<-END
		unix_sock_group = "oneadmin"
		unix_sock_rw_perms = "0770"
		auth_unix_ro = "none"
		auth_unix_rw = "none"
		host_uuid = "$(cat /proc/sys/kernel/random/uuid)"
	END
	# Without /dev/kvm, because libvirt probes qemu again for each call if that device does not work.
	unshare --mount sh -ec 'mkdir /run/dev && mount -t tmpfs tmpfs /run/dev && mkdir /run/dev/pts /run/dev/shm
		cd /dev && cp -a null zero full random urandom fd net ptmx /run/dev
		mount --bind pts /run/dev/pts && mount --move /run/dev /dev && libvirtd --daemon'
	echo "<secret><uuid>$secret</uuid><usage type='ceph'><name>libvirt</name></usage></secret>" >/run/secret.xml
	timeout 30 sh -c 'until virsh --quiet secret-define /run/secret.xml; do sleep 0.1; done'
	virsh --quiet secret-set-value "$secret" --file "$files/ceph-key"
	virsh domcapabilities --virttype qemu --emulatorbin /usr/bin/qemu-kvm-one >/dev/null
}

prepare() {
	add_user oneadmin 9869 /var/lib/one /bin/bash
	add_user libvirt-qemu 955 / /bin/false
	add_user sshd 956 /run/sshd /bin/false
	[ -e $kept/host-key ] || install_once
	mkdir -p /var/lib/one /var/cache/libvirt /var/log/libvirt/qemu /etc/libvirt /run/sshd /usr/lib/lab
	mount --bind $kept/home /var/lib/one
	mount --bind $kept/tmp /var/tmp
	mount --bind $kept/libvirt-cache /var/cache/libvirt # libvirt needs seconds to probe qemu
	install -d -o oneadmin /run/one /run/one/ssh-socks
	rm -rf /var/lib/swtpm-localca && install -d -o oneadmin /var/lib/swtpm-localca
	echo 'oneadmin ALL=(ALL:ALL) NOPASSWD:SETENV: ALL, /var/tmp/one/vtpm_setup' >/etc/sudoers.d/oneadmin
	printf '[client.libvirt]\nkey = %s\n' "$(cat "$files/ceph-key")" >/etc/ceph/ceph.client.libvirt.keyring
	chmod 644 /etc/ceph/ceph.client.libvirt.keyring
	touch /usr/lib/ruby/vendor_ruby/load_opennebula_paths.rb # OpenNebula 7 requires it, to find gems that Debian has here
	ln -s "$files/qemu.sh" /usr/bin/qemu-kvm-one # libvirt's cache of its capabilities stays valid
	for program in virsh rbd tar; do
		mv /usr/bin/$program /usr/lib/lab/
		install "$files/hold.sh" /usr/bin/$program
	done
	start_libvirt
}

[ -e /usr/bin/qemu-kvm-one ] || prepare
exec "$files/sshd" -D -e -f /dev/null -h $kept/host-key -o PidFile=none -o UseDNS=no -o MaxStartups=100 -o MaxSessions=100 \
	-o 'Subsystem sftp internal-sftp'
