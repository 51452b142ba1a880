package cases

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/keepone-ha/keepone/test/lab"
)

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

// insideWith runs a shell script in the container, with its only argument as $0.
func (c *cluster) insideWith(ctx context.Context, holder *lab.Node, script, argument string) (string, error) {
	return holder.Exec(ctx, c.BinDir+"/keeponed", "helper", "exec", "--service", service, "--", "/bin/sh", "-c", script, argument)
}
