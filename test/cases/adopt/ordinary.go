package adopt

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/keepone-ha/keepone/test/harness"
)

// ordinary gives the old machine what many front-ends have: a search domain for the short names of its
// hosts, the files of systemd-resolved, and a folder with images that is mounted at a second place.
const ordinary = `set -e
mkdir -p /run/systemd/resolve
printf 'search lab.example\nnameserver 10.77.0.254\noptions timeout:1\n' >/run/systemd/resolve/resolv.conf
echo nameserver 127.0.0.53 >/etc/resolv.conf
echo 127.0.0.1 localhost >/etc/hosts
mkdir -p /srv/images /var/lib/one/datastores/1
head -c 60M /dev/urandom >/srv/images/debian.qcow2
mount --bind /srv/images /var/lib/one/datastores/1
mkdir -p /etc/cron.d
echo '0 3 * * * root true' >/etc/cron.d/one-backup
printf '[Service]\nType=oneshot\nExecStart=/bin/true\n' >/etc/systemd/system/dump.service
printf '[Timer]\nOnCalendar=daily\nUnit=dump.service\n[Install]\nWantedBy=timers.target\n' >/etc/systemd/system/one-backup.timer
systemctl enable --now one-backup.timer`

// showJobs prints the state of the two jobs of ordinary.
const showJobs = `echo "timer $(systemctl is-active one-backup.timer), cron $(ls /etc/cron.d | grep -c one-backup)"`

// checkTakenAddress makes the old machine a name server at the address that moves, which the check must refuse.
func (s *adoptSite) checkTakenAddress(ctx context.Context) error {
	const serve = `printf '[Socket]\nListenDatagram=0.0.0.0:53\nService=dump.service\n' >/run/systemd/system/names.socket && systemctl start names.socket`
	if out, err := s.inMachine(ctx, "old", serve); err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	out, err := s.Keepone(ctx, s.node, "adopt", "--check", harness.Target)
	if err == nil {
		return fmt.Errorf("the address of a name server is accepted: %s", out)
	}
	want := []string{"a name server (names.socket)", "/etc/cron.d/one-backup, one-backup.timer"}
	_, err = s.inMachine(ctx, "old", "systemctl stop names.socket")
	return errors.Join(err, harness.Contains("keepone adopt --check", strings.Join(strings.Fields(out), " "), want))
}

// adoptOrdinary: the container resolves the same short names and its own, and has the images once, at both places.
// A login shell that prints is refused, with its text. Scheduled jobs run only in the container.
func adoptOrdinary(ctx context.Context, s *adoptSite) error {
	if out, err := s.inOld(ctx, "("+ordinary+") && echo 'echo Welcome to old' >>/root/.bashrc"); err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	if out, err := s.Keepone(ctx, s.node, "adopt", "--check", harness.Target); err == nil || !strings.Contains(out, `"Welcome to old"`) {
		return fmt.Errorf("a login shell that prints is accepted: %w: %s", err, out)
	}
	if out, err := s.inOld(ctx, "sed -i /Welcome/d /root/.bashrc"); err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	if err := s.checkTakenAddress(ctx); err != nil {
		return err
	}
	if out, err := s.Keepone(ctx, s.node, "adopt", harness.Target, "--size", "2G", "--yes"); err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	if out, err := s.inOld(ctx, showJobs); err != nil || !strings.Contains(out, "timer inactive, cron 0") {
		return fmt.Errorf("the old machine keeps its jobs: %w: %s", err, out)
	}
	const look = `set -e
` + showJobs + `
cat /etc/resolv.conf
getent ahosts "$(hostname)"
touch /srv/images/new
ls /var/lib/one/datastores/1`
	out, err := s.node.Exec(ctx, "lxc-attach", "-P", "/var/lib/keepone/volumes", "-n", "one", "--", "sh", "-c", look)
	if err != nil {
		return fmt.Errorf("look into the container: %w: %s", err, out)
	}
	for _, want := range []string{"search lab.example\nnameserver 10.77.0.254\noptions timeout:1\n", "debian.qcow2\nnew\n", "timer active, cron 1"} {
		if !strings.Contains(out, want) {
			return fmt.Errorf("the container lacks %q: %s", want, out)
		}
	}
	out, err = s.node.Exec(ctx, "ls", "-A", "/var/lib/keepone/volumes/one/rootfs/var/lib/one/datastores/1")
	if err != nil || out != "" {
		return fmt.Errorf("the volume has the images twice: %w: %s", err, out)
	}
	return upgradeByManual(ctx, s)
}

// newPackage makes a source for apt with a package of which an older version is installed. Its
// configuration file was changed by hand, and differs between the versions, as oned.conf does.
const newPackage = `set -e
mkdir -p /root/debs
for v in 1.0 2.0; do
	b=$(mktemp -d)
	mkdir -p $b/DEBIAN $b/etc/demo
	printf 'Package: demo-one\nVersion: %s\nArchitecture: all\nMaintainer: x <x@x>\nDescription: x\n' $v >$b/DEBIAN/control
	echo /etc/demo/oned.conf >$b/DEBIAN/conffiles
	printf 'VERSION=%s\nHOSTNAME=\n' $v >$b/etc/demo/oned.conf
	chmod 755 $b
	dpkg-deb --root-owner-group -b $b /root/debs/demo-one_$v.deb
done
dpkg -i /root/debs/demo-one_1.0.deb
sed -i 's/HOSTNAME=/HOSTNAME=10.77.0.51/' /etc/demo/oned.conf
cd /root/debs
{ dpkg-deb -f demo-one_2.0.deb; echo Filename: ./demo-one_2.0.deb; echo Size: $(stat -c %s demo-one_2.0.deb)
	echo SHA256: $(sha256sum demo-one_2.0.deb | cut -d' ' -f1); } >Packages
rm -rf /etc/apt/sources.list /etc/apt/sources.list.d/*
echo 'deb [trusted=yes] copy:/root/debs ./' >/etc/apt/sources.list
printf '#!/bin/sh\n' >/usr/local/bin/onedb
chmod 755 /usr/local/bin/onedb
cp /usr/local/bin/onedb /usr/local/bin/onecfg`

// upgradeByManual upgrades packages with the script of docs/how-to/upgrade-opennebula.md. It asks nothing, and keeps a
// configuration file that was changed.
func upgradeByManual(ctx context.Context, s *adoptSite) error {
	manual, err := harness.ReadFromCheckout("docs/how-to/upgrade-opennebula.md")
	if err != nil {
		return fmt.Errorf("read manual: %w", err)
	}
	_, steps, _ := strings.Cut(string(manual), "```\napt-get update")
	steps, _, found := strings.Cut(steps, "```")
	if !found {
		return errors.New("docs/how-to/upgrade-opennebula.md has no script for an upgrade")
	}
	inside := []string{"lxc-attach", "-P", "/var/lib/keepone/volumes", "-n", "one", "--", "sh", "-c"}
	for _, script := range []string{newPackage, "apt-get update" + steps} {
		if out, err := s.node.Exec(ctx, append(inside, script)...); err != nil {
			return fmt.Errorf("prepare the upgrade: %w: %s", err, out)
		}
	}
	if out, err := s.Keepone(ctx, s.node, "service", "upgrade", harness.Service, "--", "sh", "/root/upgrade.sh"); err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	out, err := s.node.Exec(ctx, append(inside, "dpkg-query -W -f '${Version}\n' demo-one; cat /etc/demo/oned.conf")...)
	if want := "2.0\nVERSION=1.0\nHOSTNAME=10.77.0.51\n"; err != nil || out != want {
		return fmt.Errorf("after the upgrade: %w: got %q, want %q", err, out, want)
	}
	return nil
}
