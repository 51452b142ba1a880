package cases

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/ceph"
	"github.com/keepone-ha/keepone/test/lab"
)

func init() {
	add("opennebula/settings", kind{system: &system{mariaDB: true}}, settingsOfOpenNebula)
}

const fenceScript = "/var/lib/one/remotes/hooks/ft/fence_host.sh"

// frontEndSetup connects the front-end's host hook with keepone from a node that does not run it, and
// reverts that. The operator's script belongs to oneadmin, and keeps its owner and mode.
func frontEndSetup(ctx context.Context, c *cluster) error {
	holder, _, err := c.holder(ctx, c.anyUp())
	if err != nil {
		return err
	}
	ask := c.anyUp(holder)
	const before = `cd ${0%/*}; chown 9869:9869 . $0; chmod 750 $0; stat -c '%a %u %g' $0; sha256sum $0`
	was, err := c.insideWith(ctx, holder, before, fenceScript)
	if err != nil {
		return err
	}
	if err := c.says(ctx, ask, []string{"opennebula", "setup", service}, "Installed the script", "Created the hook", "keepone can fence OpenNebula's hosts"); err != nil {
		return err
	}
	if err := c.says(ctx, ask, []string{"opennebula", "setup", service}, "Everything is already installed"); err != nil {
		return err
	}
	if err := c.says(ctx, ask, []string{"opennebula", "setup", service, "--check"}, "the container can reach keepone"); err != nil {
		return err
	}
	now, err := c.insideWith(ctx, holder, `stat -c '%a %u %g' $0; $0 </dev/null; echo ended with $?`, fenceScript)
	if err := errors.Join(err, contains("the script", now, []string{"750 9869 9869", "standard input", "ended with 2"})); err != nil {
		return err
	}
	if err := c.says(ctx, ask, []string{"opennebula", "setup", service, "--remove"}, "Removed the hook", "Restored the previous script", "Removed the program"); err != nil {
		return err
	}
	is, err := c.insideWith(ctx, holder, `stat -c '%a %u %g' $0; sha256sum $0; ls ${0%/*} /usr/local/lib`, fenceScript)
	if err != nil {
		return err
	}
	if !strings.HasPrefix(is, was) || strings.Contains(is, "keepone") {
		return fmt.Errorf("the script was\n%s\nand is after the removal\n%s", was, is)
	}
	_, err = c.keepone(ctx, ask, "opennebula", "setup", service, "--check")
	if err == nil {
		return errors.New("--check succeeds after the removal")
	}
	return nil
}

const (
	// installByHand leaves what the packages leave, with OneGate and the database started but not enabled. A virtual network
	// uses the service's bridge. oned.conf is as long as the real one.
	installByHand = `set -e
printf '[Service]\nExecStart=/bin/sleep infinity\n[Install]\nWantedBy=multi-user.target\n' >/usr/lib/systemd/system/opennebula-gate.service
systemctl disable mariadb
systemctl start opennebula-gate
cd /etc/one
yes '# HOSTNAME = "one-hostname"' | head -n 3000 >>oned.conf
printf ':host: 127.0.0.1 # address\r\n:port: 5030\r\n' >onegate-server.conf
mkdir -p ${0%/*}
echo ':keep_empty_bridge: false' >$0
chown -R oneadmin: ${0%/*}
chown root:oneadmin oned.conf onegate-server.conf
chmod 640 oned.conf onegate-server.conf $0
echo '<VNET><ID>0</ID><NAME>public</NAME><VN_MAD>bridge</VN_MAD><BRIDGE>svc0</BRIDGE><PHYDEV>eth0</PHYDEV></VNET>' >/var/lib/one/networks.xml`
	networkConf   = "/var/lib/one/remotes/etc/vnm/OpenNebulaNetwork.conf"
	settingsFiles = " /etc/one/oned.conf /etc/one/onegate-server.conf $0"
)

// settingsOfOpenNebula checks and corrects an installation by hand, which then survives a power cut with all its units.
func settingsOfOpenNebula(ctx context.Context, c *cluster) error {
	if err := errors.Join(
		c.AddGuestPool(ctx),
		c.SetCaps(ctx, lab.CephUser, "mon", ceph.NewCaps(nil).Mon, "osd", "profile rbd"),
		c.inHolder(ctx, installByHand, networkConf),
		c.inHolder(ctx, `sha256sum`+settingsFiles+` >/run/sums; stat -c '%a %u %g'`+settingsFiles+` >/run/owners; systemctl show -p MainPID opennebula >/run/pid`, networkConf),
	); err != nil {
		return err
	}
	ask, setup := c.anyUp(), []string{"opennebula", "setup", service}
	const deletes = "OpenNebula deletes the bridge svc0"
	out, err := c.keepone(ctx, ask, "opennebula", "setup", service, "--check")
	if err == nil {
		return fmt.Errorf("--check succeeds before the setup: %s", out)
	}
	if err := errors.Join(
		contains("--check", out, []string{
			"BAD  hostname", "BAD  unit opennebula-gate.service", "BAD  unit mariadb.service", "BAD  onegate endpoint", "BAD  onegate address",
			"BAD  bridge: " + deletes, "ok   monitor address", "ok   database",
		}),
		c.inHolder(ctx, `sha256sum -c $0 && ! systemctl is-enabled opennebula-gate`, "/run/sums"),
		c.awaitSaid(ctx, time.Minute, ask, []string{"doctor"}, "bridge of "+service, deletes),
		c.says(ctx, ask, setup, "Enabled opennebula-gate.service", "Enabled mariadb.service", "Set HOSTNAME", "Set ONEGATE_ENDPOINT", "Set :host to 0.0.0.0",
			"systemctl restart opennebula-gate", "onehost sync --force"),
		c.says(ctx, ask, setup, "Everything is already installed"),
		c.inHolder(ctx, `stat -c '%a %u %g'`+settingsFiles+` | cmp - /run/owners && systemctl show -p MainPID opennebula | cmp - /run/pid`, networkConf),
		c.inHolder(ctx, `grep -x "HOSTNAME = \"$0\"" /etc/one/oned.conf && sync -f /etc/one`, c.address),
		c.awaitSettled(ctx),
	); err != nil {
		return err
	}
	if out, _ := c.keepone(ctx, ask, "doctor"); strings.Contains(out, "bridge of "+service) {
		return fmt.Errorf("doctor warns of the bridge after the setup: %s", out)
	}
	if _, err := c.failOver(ctx, 2*time.Minute, powerCut); err != nil {
		return err
	}
	return c.inHolder(ctx, `systemctl is-system-running --wait; systemctl is-active $0`, "opennebula-gate")
}

// insideWith runs a shell script in the container, with its only argument as $0.
func (c *cluster) insideWith(ctx context.Context, holder *lab.Node, script, argument string) (string, error) {
	return holder.Exec(ctx, c.BinDir+"/keeponed", "helper", "exec", "--service", service, "--", "/bin/sh", "-c", script, argument)
}
