package cases

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/keepone-ha/keepone/test/lab"
)

func init() {
	lab.Register(lab.Case{
		Name: "pcmk/host-names", Limit: managedLimit, Needs: managedNeeds,
		Run: func(ctx context.Context, t *lab.T) error { return hostNames(ctx, t.Lab) },
	})
	addManaged("own-resources", managedKind{style: stylePromotable, past: true, more: pickyDummy}, ownResources)
}

// domain turns the nodes' names into host names.
const domain = ".example.org"

// hostNames: corosync.conf has the nodes' full host names, so Pacemaker uses them. keepone's
// commands still take the names in the document, and fences by Pacemaker work.
func hostNames(ctx context.Context, l *lab.Lab) error {
	c, err := foundManaged(ctx, l, nil)
	if err != nil {
		return err
	}
	conf, err := c.corosyncConf(ctx)
	if err != nil {
		return err
	}
	for _, n := range l.Nodes() {
		conf = strings.Replace(conf, "name: "+n.Name+"\n", "name: "+n.Name+domain+"\n", 1)
	}
	seed := lab.SeedCIB(map[string]string{"dc-deadtime": "2s"}, "", "")
	if err := errors.Join(l.StartPacemaker(ctx, lab.Pacemaker{Conf: conf, CIB: seed, Manual: true}), l.AwaitPacemaker(ctx, formLimit)); err != nil {
		return err
	}
	m := &managed{cluster: c, style: stylePromotable}
	if err := errors.Join(m.loadSetup(ctx), m.awaitManaged(ctx, managedBound)); err != nil {
		return err
	}
	if _, err := m.keepone(ctx, m.Node(1), "pacemaker", "setup", "--check"); err != nil {
		return err
	}
	for _, do := range []func(context.Context, *managed) error{managedSwitchover, managedDrainOnce} {
		if err := errors.Join(do(ctx, m), m.awaitManaged(ctx, managedBound)); err != nil {
			return err
		}
	}
	if err := m.awaitCandidates(ctx, managedBound); err != nil {
		return err
	}
	from, _, err := m.holder(ctx, m.anyUp())
	if err != nil {
		return err
	}
	lost := m.anyUp(from)
	if err := m.crm(ctx, from, "stonith_admin", "--fence", lost.Name+domain, "--timeout", "60"); err != nil {
		return err
	}
	return m.shotOnce(lost)
}

// managedDrainOnce drains the holder, and ends that.
func managedDrainOnce(ctx context.Context, m *managed) error {
	from, _, err := m.holder(ctx, m.anyUp())
	if err != nil {
		return err
	}
	if _, err := m.keepone(ctx, m.Node(1), "drain", from.Name); err != nil {
		return err
	}
	if _, err := m.awaitHolder(ctx, managedBound, from); err != nil {
		return err
	}
	_, err = m.keepone(ctx, m.Node(1), "undrain", from.Name)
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
func ownResources(ctx context.Context, m *managed) error {
	prefers := `<rsc_location id="other-prefers" rsc="other" node="n1" score="100"/>`
	if err := m.crm(ctx, m.Node(1), "cibadmin", "--create", "--scope", "constraints", "--xml-text", prefers); err != nil {
		return err
	}
	if err := m.crm(ctx, m.Node(1), "crm_resource", "--resource", "other", "--meta", "--set-parameter", "target-role", "--parameter-value", "Stopped"); err != nil {
		return err
	}
	if err := m.crm(ctx, m.Node(1), "crm_resource", "--wait", "--timeout", "30s"); err != nil {
		return err
	}
	if err := m.crm(ctx, m.Node(1), "crm_resource", "--resource", "other", "--meta", "--set-parameter", "target-role", "--parameter-value", "Started"); err != nil {
		return err
	}
	return m.AwaitCRM(ctx, managedBound, "the operator's resource on another node", func(v lab.CRMView) error {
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

func managedSwitchover(ctx context.Context, m *managed) error {
	from, epoch, err := m.holder(ctx, m.anyUp())
	if err != nil {
		return err
	}
	to := m.anyUp(from)
	if _, err := m.keepone(ctx, m.Node(1), "switchover", service, "--to", to.Name); err != nil {
		return err
	}
	at, now, err := m.holder(ctx, m.anyUp())
	if err != nil || at != to || now <= epoch {
		return errors.Join(err, fmt.Errorf("on %v at epoch %d after a switchover to %s", at, now, to.Name))
	}
	return nil
}
