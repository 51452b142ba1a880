package opennebula

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/storage/ceph"
	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/lab"
)

const fenceScript = "/var/lib/one/remotes/hooks/ft/fence_host.sh"

// frontEndSetup connects the front-end's host hook with keepone from a node that does not run it, and
// reverts that. The operator's script belongs to oneadmin, and keeps its owner and mode.
func frontEndSetup(ctx context.Context, c *harness.Cluster) error {
	holder, _, err := c.Holder(ctx, c.AnyUp())
	if err != nil {
		return err
	}
	ask := c.AnyUp(holder)
	const before = `cd ${0%/*}; chown 9869:9869 . $0; chmod 750 $0; stat -c '%a %u %g' $0; sha256sum $0`
	was, err := insideWith(ctx, c, holder, before, fenceScript)
	if err != nil {
		return err
	}
	if err := c.Says(ctx, ask, []string{"opennebula", "setup", harness.Service}, "Installed the script", "Created the hook", "keepone can fence OpenNebula's hosts"); err != nil {
		return err
	}
	if err := c.Says(ctx, ask, []string{"opennebula", "setup", harness.Service}, "Everything is already installed"); err != nil {
		return err
	}
	if err := c.Says(ctx, ask, []string{"opennebula", "setup", harness.Service, "--check"}, "the container can reach keepone"); err != nil {
		return err
	}
	now, err := insideWith(ctx, c, holder, `stat -c '%a %u %g' $0; $0 </dev/null; echo ended with $?`, fenceScript)
	if err := errors.Join(err, harness.Contains("the script", now, []string{"750 9869 9869", "standard input", "ended with 2"})); err != nil {
		return err
	}
	if err := c.Says(ctx, ask, []string{"opennebula", "setup", harness.Service, "--remove"}, "Removed the hook", "Restored the previous script", "Removed the program"); err != nil {
		return err
	}
	is, err := insideWith(ctx, c, holder, `stat -c '%a %u %g' $0; sha256sum $0; ls ${0%/*} /usr/local/lib`, fenceScript)
	if err != nil {
		return err
	}
	if !strings.HasPrefix(is, was) || strings.Contains(is, "keepone") {
		return fmt.Errorf("the script was\n%s\nand is after the removal\n%s", was, is)
	}
	_, err = c.Keepone(ctx, ask, "opennebula", "setup", harness.Service, "--check")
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
func settingsOfOpenNebula(ctx context.Context, c *harness.Cluster) error {
	if err := errors.Join(
		c.AddVMPool(ctx),
		c.SetCaps(ctx, lab.CephUser, "mon", ceph.NewCaps(nil).Mon, "osd", "profile rbd"),
		inHolder(ctx, c, installByHand, networkConf),
		inHolder(ctx, c, `sha256sum`+settingsFiles+` >/run/sums; stat -c '%a %u %g'`+settingsFiles+` >/run/owners; systemctl show -p MainPID opennebula >/run/pid`, networkConf),
	); err != nil {
		return err
	}
	ask, setup := c.AnyUp(), []string{"opennebula", "setup", harness.Service}
	const deletes = "OpenNebula deletes the bridge svc0"
	out, err := c.Keepone(ctx, ask, "opennebula", "setup", harness.Service, "--check")
	if err == nil {
		return fmt.Errorf("--check succeeds before the setup: %s", out)
	}
	if err := errors.Join(
		harness.Contains("--check", out, []string{
			"BAD  hostname", "BAD  unit opennebula-gate.service", "BAD  unit mariadb.service", "BAD  onegate endpoint", "BAD  onegate address",
			"BAD  bridge: " + deletes, "ok   monitor address", "ok   database",
		}),
		inHolder(ctx, c, `sha256sum -c $0 && ! systemctl is-enabled opennebula-gate`, "/run/sums"),
		c.AwaitSaid(ctx, time.Minute, ask, []string{"doctor"}, "bridge of "+harness.Service, deletes),
		c.Says(ctx, ask, setup, "Enabled opennebula-gate.service", "Enabled mariadb.service", "Set HOSTNAME", "Set ONEGATE_ENDPOINT", "Set :host to 0.0.0.0",
			"systemctl restart opennebula-gate", "Set :keep_empty_bridge to true"),
		c.Says(ctx, ask, setup, "Everything is already installed"),
		inHolder(ctx, c, `stat -c '%a %u %g'`+settingsFiles+` | cmp - /run/owners && systemctl show -p MainPID opennebula | cmp - /run/pid`, networkConf),
		inHolder(ctx, c, `grep -x "HOSTNAME = \"$0\"" /etc/one/oned.conf && sync -f /etc/one`, c.Address),
		c.AwaitSettled(ctx),
	); err != nil {
		return err
	}
	if out, _ := c.Keepone(ctx, ask, "doctor"); strings.Contains(out, "bridge of "+harness.Service) {
		return fmt.Errorf("doctor warns of the bridge after the setup: %s", out)
	}
	if _, err := c.FailOver(ctx, 2*time.Minute, harness.PowerCut); err != nil {
		return err
	}
	return inHolder(ctx, c, `systemctl is-system-running --wait; systemctl is-active $0`, "opennebula-gate")
}

// insideWith runs a shell script in the container, with its only argument as $0.
func insideWith(ctx context.Context, c *harness.Cluster, holder *lab.Node, script, argument string) (string, error) {
	return holder.Exec(ctx, c.BinDir+"/keeponed", "helper", "exec", "--service", harness.Service, "--", "/bin/sh", "-c", script, argument)
}
