package pacemaker

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/pcmk"
	"github.com/keepone-ha/keepone/test/lab"
)

// domain turns the nodes' names into host names.
const domain = ".example.org"

// hostNames: corosync.conf has the nodes' full host names, so Pacemaker uses them. keepone's
// commands still take the names in the document, and fences by Pacemaker work.
func hostNames(ctx context.Context, l *lab.Lab) error {
	c, err := pcmk.Found(ctx, l, nil)
	if err != nil {
		return err
	}
	conf, err := pcmk.CorosyncConf(ctx, c)
	if err != nil {
		return err
	}
	for _, n := range l.Nodes() {
		conf = strings.Replace(conf, "name: "+n.Name+"\n", "name: "+n.Name+domain+"\n", 1)
	}
	seed := lab.SeedCIB(map[string]string{"dc-deadtime": "2s"}, "", "")
	if err := errors.Join(l.StartPacemaker(ctx, lab.Pacemaker{Conf: conf, CIB: seed, Manual: true}), l.AwaitPacemaker(ctx, harness.FormLimit)); err != nil {
		return err
	}
	m := &pcmk.Managed{Cluster: c, Style: pcmk.StylePromotable}
	if err := errors.Join(m.LoadSetup(ctx), m.AwaitManaged(ctx, pcmk.Bound)); err != nil {
		return err
	}
	if _, err := m.Keepone(ctx, m.Node(1), "pacemaker", "setup", "--check"); err != nil {
		return err
	}
	for _, do := range []func(context.Context, *pcmk.Managed) error{managedSwitchover, managedDrainOnce} {
		if err := errors.Join(do(ctx, m), m.AwaitManaged(ctx, pcmk.Bound)); err != nil {
			return err
		}
	}
	if err := m.AwaitCandidates(ctx, pcmk.Bound); err != nil {
		return err
	}
	from, _, err := m.Holder(ctx, m.AnyUp())
	if err != nil {
		return err
	}
	lost := m.AnyUp(from)
	if err := m.CRM(ctx, from, "stonith_admin", "--fence", lost.Name+domain, "--timeout", "60"); err != nil {
		return err
	}
	return shotOnce(m, lost)
}

// managedDrainOnce drains the holder, and ends that.
func managedDrainOnce(ctx context.Context, m *pcmk.Managed) error {
	from, _, err := m.Holder(ctx, m.AnyUp())
	if err != nil {
		return err
	}
	if _, err := m.Keepone(ctx, m.Node(1), "drain", from.Name); err != nil {
		return err
	}
	if _, err := m.AwaitHolder(ctx, pcmk.Bound, from); err != nil {
		return err
	}
	_, err = m.Keepone(ctx, m.Node(1), "undrain", from.Name)
	return err
}

// pickyDummy is an operator's resource that prefers n1 and can't start there.
const pickyDummy = `<primitive id="other" class="ocf" provider="pacemaker" type="Dummy">
<instance_attributes id="other-params"><nvpair id="other-fails" name="fail_start_on" value="n1"/></instance_attributes>
<operations><op id="other-monitor" name="monitor" interval="10s" timeout="20s"/></operations>
</primitive>
`

// ownResources: an operator's other resources behave as by Pacemaker's defaults. One that can't
// start on a node starts on another one after the first failure. A fence device for one node runs
// on others.
func ownResources(ctx context.Context, m *pcmk.Managed) error {
	prefers := `<rsc_location id="other-prefers" rsc="other" node="n1" score="100"/>`
	if err := m.CRM(ctx, m.Node(1), "cibadmin", "--create", "--scope", "constraints", "--xml-text", prefers); err != nil {
		return err
	}
	if err := m.CRM(ctx, m.Node(1), "crm_resource", "--resource", "other", "--meta", "--set-parameter", "target-role", "--parameter-value", "Stopped"); err != nil {
		return err
	}
	if err := m.CRM(ctx, m.Node(1), "crm_resource", "--wait", "--timeout", "30s"); err != nil {
		return err
	}
	if err := m.CRM(ctx, m.Node(1), "crm_resource", "--resource", "other", "--meta", "--set-parameter", "target-role", "--parameter-value", "Started"); err != nil {
		return err
	}
	return m.AwaitCRM(ctx, pcmk.Bound, "the operator's resource on another node", func(v lab.CRMView) error {
		if at := v.Holder("other"); at == "" || at == "n1" {
			return fmt.Errorf("it is on %q", at)
		}
		for _, n := range m.Nodes() {
			if at := v.Holder("bmc-" + n.Name); at == n.Name {
				return fmt.Errorf("the device that fences %[1]s runs on %[1]s", at)
			}
		}
		return nil
	})
}

func managedSwitchover(ctx context.Context, m *pcmk.Managed) error {
	from, epoch, err := m.Holder(ctx, m.AnyUp())
	if err != nil {
		return err
	}
	to := m.AnyUp(from)
	if _, err := m.Keepone(ctx, m.Node(1), "switchover", harness.Service, "--to", to.Name); err != nil {
		return err
	}
	at, now, err := m.Holder(ctx, m.AnyUp())
	if err != nil || at != to || now <= epoch {
		return errors.Join(err, fmt.Errorf("on %v at epoch %d after a switchover to %s", at, now, to.Name))
	}
	return nil
}
