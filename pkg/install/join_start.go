package install

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/config"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
)

const (
	// onlineTimeout allows for the start of keeponed, the first heartbeats and an election. Old hardware needs
	// minutes.
	onlineTimeout = 5 * time.Minute
	// bmcTestTimeout allows for a test of every BMC, once the node is online.
	bmcTestTimeout = time.Minute
)

// startMember starts keepone on a new member and waits until the cluster can use and fence it.
func startMember(ctx context.Context, c *console.Console, name core.NodeName) error {
	started, err := startUnits(ctx)
	if err != nil {
		return fmt.Errorf("%s is a member, but is not running: %w. Start it: %s", name, err, StartCommand)
	}
	if !started {
		if _, err := fetchStatus(ctx, c); err != nil {
			c.Printf("Start it: %s\n", StartCommand)
			return nil
		}
	}
	status, err := awaitOnline(ctx, c, name)
	if err != nil {
		return fmt.Errorf("%w: %s is a member and was started, but %w. `keepone status` shows what to do", console.ErrFailed, name, err)
	}
	if err := addGUIDs(ctx, c); err != nil {
		c.Notice("The GUIDs of the BMCs could not be added to the cluster document: %v", err)
	}
	c.Printf("%s\n", onlineText(status, name))
	return nil
}

// awaitOnline waits until the node is online, and each BMC was tested by another node. It prints
// what it waits for.
func awaitOnline(ctx context.Context, c *console.Console, name core.NodeName) (status.Status, error) {
	const every, quiet = 500 * time.Millisecond, 5 * time.Second
	began := clock.Now(ctx)
	var online time.Time // zero: not yet
	told := ""
	for {
		status, err := fetchStatus(ctx, c)
		missing := errors.New("keeponed does not respond there yet")
		if err == nil {
			missing = notReady(status, name)
		}
		isOnline := err == nil && statusOf(status, name).State == string(core.NodeOnline)
		if isOnline && online.IsZero() {
			online = clock.Now(ctx)
		}
		switch {
		case missing == nil, isOnline && clock.Since(ctx, online) > bmcTestTimeout: // onlineText says what was not tested
			return status, nil
		case !isOnline && clock.Since(ctx, began) > onlineTimeout:
			return status, missing
		case missing.Error() != told && clock.Since(ctx, began) > quiet:
			told = missing.Error()
			c.Printf("Waiting: %s\n", told)
		}
		if err := clock.Pause(ctx, every); err != nil {
			return status, fmt.Errorf("%w, and the command was interrupted", missing)
		}
	}
}

// notReady returns what a new member still waits for.
func notReady(s status.Status, name core.NodeName) error {
	if node := statusOf(s, name); node.State != string(core.NodeOnline) {
		return errors.New("the cluster receives no heartbeat from it")
	}
	for _, node := range s.Nodes {
		isUntested := node.BMC == bmcNotTried || (node.BMC == bmcReady && node.Identity == bmcNotTried)
		if node.State == string(core.NodeOnline) && isUntested {
			return fmt.Errorf("the BMC of %s was not tested yet", node.Name)
		}
	}
	return nil
}

// Values of status.Node.BMC.
const (
	bmcReady    = "ready"
	bmcNone     = "none"
	bmcNotTried = "not tried"
)

func statusOf(s status.Status, name core.NodeName) status.Node {
	for _, node := range s.Nodes {
		if node.Name == string(name) {
			return node
		}
	}
	return status.Node{}
}

// onlineText returns the last line of a join, which says whether the cluster could fence the new
// member.
func onlineText(s status.Status, name core.NodeName) string {
	text := fmt.Sprintf("Done: %s is online", name)
	switch node := statusOf(s, name); node.BMC {
	case bmcReady:
		return text + ". The cluster can power it off through its BMC."
	case bmcNone:
		return text + ". It has no BMC, so the cluster can only cut off its storage if it is lost."
	case bmcNotTried:
		return text + ". Its BMC was not tested yet: `keepone fence check`"
	default:
		return text + ", but the cluster can't power it off: " + node.BMC + ". `keepone status` shows what to do."
	}
}

// addGUIDs adds those GUIDs of BMCs to the cluster document that other nodes have verified. A GUID identifies a
// BMC even while its node is down.
func addGUIDs(ctx context.Context, c *console.Console) error {
	snapshot, err := c.Snapshot(ctx)
	if err != nil {
		return err
	}
	guids := knownGUIDs(snapshot)
	if len(guids) == 0 {
		return nil
	}
	var have core.Document
	if err := c.Query(ctx, api.MethodConfig, struct{}{}, &have); err != nil {
		return err
	}
	text := have.Text
	for name, guid := range guids {
		var err error
		if text, err = config.SetGUID(text, name, guid); err != nil {
			return err
		}
	}
	var applied api.Changes
	return c.CallAndFollow(ctx, api.MethodConfigApply, api.Config{Text: text, File: "cluster document", Expect: have.Version}, &applied)
}

// knownGUIDs returns the GUIDs that the cluster document lacks, and that identify their nodes.
func knownGUIDs(s api.Snapshot) map[core.NodeName]string {
	guids := map[core.NodeName]string{}
	for _, node := range s.State.Spec.Nodes {
		if node.BMC == nil || node.BMC.GUID != "" {
			continue
		}
		for _, view := range s.Facts.View.Nodes {
			if view.Report == nil {
				continue
			}
			if identity := view.Report.BMCIdentities[node.Name]; identity.Verified && identity.GUID != "" {
				guids[node.Name] = identity.GUID
			}
		}
	}
	return guids
}
