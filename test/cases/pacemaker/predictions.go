package pacemaker

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/status/report"
	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/pcmk"
	"github.com/keepone-ha/keepone/test/lab"
)

// This file compares `what-if` with what the real Pacemaker does, for settings that are drawn from a seed.

const (
	combinationsPerStyle = 15
	// staysDown is how long a service that was predicted to be down is watched once corosync has noticed the loss. A failover
	// takes half of that.
	staysDown = 12 * time.Second

	savedConfiguration = pcmk.WorkFolder + "configuration.xml"
)

// change is something that an administrator does. In a script, $node is a node that does not run the service, and $movable
// and $top are the resources that move and stop it.
type change struct {
	name, script string
	stops        []lab.Program // on $node
}

var changes = []change{
	{name: "ban", script: "crm_resource --resource $top --ban --node $node"},
	{name: "ban of the movable resource", script: "crm_resource --resource $movable --ban --node $node $role"},
	{name: "two bans", script: "for n in $others; do crm_resource --resource $top --ban --node $n; done"},
	{name: "preference", script: `cibadmin --create --scope constraints --xml-text "<rsc_location id='prefer-$node' rsc='$movable' node='$node' score='50'/>"`},
	{name: "standby", script: "crm_attribute --node $node --name standby --update on"},
	{name: "node maintenance", script: "crm_attribute --node $node --name maintenance --update true"},
	{name: "maintenance mode", script: "crm_attribute --name maintenance-mode --update true"},
	{name: "unmanaged", script: "crm_resource --resource $top --meta --set-parameter is-managed --parameter-value false"},
	{name: "no fence device", script: "crm_resource --resource fence-keepone --meta --set-parameter target-role --parameter-value Stopped"},
	{name: "stopped without quorum", script: "crm_attribute --name no-quorum-policy --update stop"},
	{name: "Pacemaker stopped", stops: []lab.Program{lab.Pacemakerd}},
	{name: "corosync stopped", stops: []lab.Program{lab.Pacemakerd, lab.Corosync}},
}

func predictionCase(style string) lab.Case {
	c := pcmk.Setup{Style: style}.Case("pcmk/what-if-"+style, comparePredictions)
	c.Takes, c.Limit = 8*time.Minute, 30*time.Minute
	return c
}

// comparePredictions draws other combinations if KEEPONE_LAB_SEED is set.
func comparePredictions(ctx context.Context, m *pcmk.Managed) error {
	seed, _ := strconv.ParseUint(os.Getenv("KEEPONE_LAB_SEED"), 10, 64)
	rng := rand.New(rand.NewPCG(seed, uint64(slices.Index(pcmk.Styles, m.Style))))
	if _, err := harness.Sh(ctx, m.Node(1), "cibadmin --query --scope configuration > "+savedConfiguration); err != nil {
		return err
	}
	var wrong []error
	for i := range combinationsPerStyle {
		if err := m.AwaitReady(ctx); err != nil {
			return errors.Join(append(wrong, err)...)
		}
		t := trial{Managed: m, rng: rng}
		if err := t.run(ctx); err != nil {
			wrong = append(wrong, fmt.Errorf("combination %d of seed %d (%s): %w", i+1, seed, strings.Join(t.story, ", "), err))
		}
		if err := t.undo(ctx); err != nil {
			return errors.Join(append(wrong, err)...)
		}
	}
	return errors.Join(wrong...)
}

// trial is one combination of changes, and one loss.
type trial struct {
	*pcmk.Managed
	rng   *rand.Rand
	story []string
}

func (t *trial) run(ctx context.Context) error {
	holder, _, err := t.Holder(ctx, t.AnyUp())
	if err != nil {
		return err
	}
	if err := t.makeChanges(ctx, holder); err != nil {
		return err
	}
	lost := holder
	if t.rng.IntN(3) == 0 {
		lost = t.Others(holder)[t.rng.IntN(2)]
	}
	t.story = append(t.story, "loss of "+lost.Name+" with the service on "+holder.Name)
	var prediction report.WhatIf
	out, failure := holder.Exec(ctx, t.Program(), "what-if", "--lose", lost.Name, "-o", "json")
	if err := json.Unmarshal([]byte(out), &prediction); err != nil {
		return errors.Join(failure, err)
	}
	predicted := prediction.Services[0]
	t.Logf("combination: %s: to=%q next=%v missing=%q", strings.Join(t.story, ", "), predicted.To, predicted.Next, predicted.Missing)
	if (failure != nil) != (predicted.Missing != "") {
		return fmt.Errorf("the exit code (%w) does not fit the prediction %+v", failure, predicted)
	}
	if err := lost.PowerCut(ctx); err != nil {
		return err
	}
	return t.compare(ctx, predicted, holder, lost)
}

// makeChanges makes one to three different changes that leave the service where it is.
func (t *trial) makeChanges(ctx context.Context, holder *lab.Node) error {
	others := t.Others(holder)
	variables := resourceVariables(t.Style)
	drawn := t.rng.Perm(len(changes))[:1+t.rng.IntN(3)]
	slices.Sort(drawn) // a stop comes last
	stopped := others[t.rng.IntN(2)]
	for _, at := range drawn {
		c, node := changes[at], others[t.rng.IntN(2)]
		if len(c.stops) > 0 { // on one node only, so that the service keeps its quorum
			node = stopped
		}
		t.story = append(t.story, c.name+" ["+node.Name+"]")
		script := fmt.Sprintf("%s node=%s others='%s %s'\n%s\ncrm_resource --wait --timeout 30s", variables, node.Name, others[0].Name, others[1].Name, c.script)
		if _, err := harness.ShWithin(ctx, holder, time.Minute, "set -e\n"+script); err != nil {
			return err
		}
		for _, program := range c.stops {
			if err := node.Stop(ctx, program); err != nil {
				return err
			}
		}
	}
	return nil
}

func (t *trial) compare(ctx context.Context, predicted report.WhatIfService, holder, lost *lab.Node) error {
	if predicted.Missing == "" && lost == holder {
		next, err := t.AwaitHolder(ctx, pcmk.Bound, lost)
		if err == nil && next.Name != predicted.Next[0] {
			err = fmt.Errorf("the service runs on %s, and the prediction was %v", next.Name, predicted.Next)
		}
		return err
	}
	if err := harness.Pass(ctx, staysDown); err != nil {
		return err
	}
	if predicted.Missing == "" {
		return t.AnswersNow(ctx)
	}
	if running := t.Twins(); len(running) > 0 {
		return fmt.Errorf("the service runs on %v, although the prediction was: %s", running, predicted.Missing)
	}
	return nil
}

// undo starts everything, and restores the configuration once all nodes are members, so that none of them is fenced.
func (t *trial) undo(ctx context.Context) error {
	for _, n := range t.Nodes() {
		if err := harness.RepairNode(ctx, n, true); err != nil {
			return err
		}
		if n.PID(ctx, lab.Pacemakerd) == 0 {
			if err := n.Start(ctx, lab.Pacemakerd); err != nil {
				return err
			}
		}
	}
	if err := t.AwaitPacemaker(ctx, harness.FormLimit); err != nil {
		return err
	}
	_, err := harness.ShWithin(ctx, t.Node(1), time.Minute,
		"crm_resource --wait --timeout 20s; cibadmin --replace --scope configuration --xml-file "+savedConfiguration+" && crm_resource --cleanup")
	return err
}
