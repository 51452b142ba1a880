package adopt

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/config"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/install/dialogue"
)

// Options are the argument and the options of `keepone adopt`.
type Options struct {
	Target     string // USER@HOST of the old machine; empty: that of the current adoption, or prompt for it
	Service    string // empty: the only one
	Size       string // of the image, such as 40G
	Bandwidth  string // bytes per second, such as 50M
	Answers    string // file with the answers
	SkipStores bool   // leave out the images of the datastores

	// Servers contains SSH destinations for servers of a zone, by name or ID. See ParseServers.
	Servers map[string]string

	Check, Undo, Commit, Resume bool     // at most one is set
	Checked                     []string // with Undo: hosts whose VMs are not checked; with Undo, Commit or Resume: servers that may be unreachable
}

// Run is `keepone adopt`. It begins, continues, undoes or commits the adoption for a service,
// depending on the options and on this node's record.
func Run(ctx context.Context, c *console.Console, o Options) error {
	spec, service, err := chooseService(ctx, c, o.Service)
	if err != nil {
		return err
	}
	a, err := newAdoption(c, spec)
	if err != nil {
		return err
	}
	unlock, err := Lock(a.Dir)
	if err != nil {
		return fmt.Errorf("%w: %w", console.ErrRefused, err)
	}
	defer unlock()
	a.Record, err = Load(a.Dir)
	begun := err == nil
	a.Checked = o.Checked
	needsRecord := o.Undo || o.Commit || o.Resume
	switch {
	case err != nil && !errors.Is(err, ErrNone):
		return err
	case !begun && needsRecord:
		return fmt.Errorf("%w: %w. Run this command on the node where the adoption began", console.ErrRefused, err)
	case o.Undo:
		return undoAdoption(ctx, c, a, spec)
	case o.Commit:
		return commitAdoption(ctx, c, a)
	case o.Resume:
		return a.resume(ctx)
	case begun && o.Target != "" && o.Target != a.Target:
		return fmt.Errorf("%w: the adoption of %s is in progress. Undo it first: keepone adopt --undo", console.ErrRefused, a.Target)
	case begun && a.Step != Copying && o.Check: // a check must not continue the adoption
		return fmt.Errorf("%w: the adoption of %s is past its copy, so there is nothing to check. Run `keepone adopt` without --check to continue it",
			console.ErrRefused, a.Target)
	case begun && a.Step != Copying:
		defer a.disconnect()
		return finishAdoption(ctx, c, a)
	case service.Grant != nil && !o.Check:
		return fmt.Errorf("%w: service %s is already running on %s", console.ErrRefused, spec.Name, service.Grant.Node)
	}
	return beginAdoption(ctx, c, a, spec, o)
}

// newAdoption returns the adoption for a service, without its record.
func newAdoption(c *console.Console, spec core.ServiceSpec) (*Adoption, error) {
	node, err := c.NodeSettings()
	if err != nil {
		return nil, err
	}
	a := &Adoption{
		Dir:     filepath.Join(node.DataDir, "adopt", string(spec.Name)),
		Cluster: localCluster{c, spec.Name}, Report: copyProgress(c),
		Say: func(format string, args ...any) {
			c.Printf("%s  %s\n", time.Now().Format(time.TimeOnly), fmt.Sprintf(format, args...))
		},
	}
	if len(spec.Network.Addresses) > 0 {
		a.Address = spec.Network.Addresses[0].Addr().String()
	}
	return a, nil
}

// chooseService returns the service that takes the front-end.
func chooseService(ctx context.Context, c *console.Console, name string) (core.ServiceSpec, core.Service, error) {
	snapshot, err := c.Snapshot(ctx)
	if err != nil {
		return core.ServiceSpec{}, core.Service{}, err
	}
	services := snapshot.State.Spec.Services
	if name == "" && len(services) == 1 {
		name = string(services[0].Name)
	}
	spec := snapshot.State.Spec.Service(core.ServiceName(name))
	if spec == nil {
		return core.ServiceSpec{}, core.Service{}, fmt.Errorf("%w: name a service of the cluster document with --service: `keepone service list` shows them", console.ErrRefused)
	}
	return *spec, snapshot.State.Services[spec.Name], nil
}

// AnswerKeys returns the keys of an answers file for an adoption.
func AnswerKeys() []string { return []string{"old", "size", "switch"} }

// beginAdoption inspects the old machine, and copies it unless only a check was requested.
func beginAdoption(ctx context.Context, c *console.Console, a *Adoption, spec core.ServiceSpec, o Options) error {
	answers, err := dialogue.New(c, o.Answers, AnswerKeys())
	if err != nil {
		return err
	}
	target := cmp.Or(o.Target, a.Target)
	if target == "" {
		if target, err = answers.Text(ctx, dialogue.Question{Key: "old", Text: "Machine with the old front-end, such as root@10.0.0.60", Check: CheckTarget}); err != nil {
			return err
		}
	}
	named := Machine{Target: target, Dir: a.Dir}
	front, plan, err := inspectOld(ctx, c, named, a.Zone, spec, o)
	if err != nil || o.Check {
		return err
	}
	if a.Limit, err = optionalSize(o.Bandwidth); err != nil {
		return fmt.Errorf("%w: --bandwidth: %w", console.ErrUsage, err)
	}
	size, err := adoptionSize(ctx, answers, a.Size, o.Size, plan.Bytes)
	if err != nil {
		return err
	}
	if a.ID == "" {
		a.Record = Record{ID: newAdoptionID(), Target: target, Service: spec.Name, Size: size, Zone: plan.zone}
		if err := a.Begin(); err != nil {
			return err
		}
	}
	a.Confirm = func(ctx context.Context) error { return confirmSwitch(ctx, c, answers, front, a.Zone) }
	a.inspect = func(ctx context.Context) (Front, Plan, error) { return inspectOld(ctx, c, named, a.Zone, spec, o) }
	if err := a.Run(ctx, front, plan); err != nil {
		return explainAdoption(err, a)
	}
	return adoptionDone(c, a)
}

// inspectOld prints what is on the old machine, or on the leader of its zone. It returns an error if the front-end
// can't be adopted. known is the zone of an adoption that has begun.
func inspectOld(ctx context.Context, c *console.Console, machine Machine, known *Zone, spec core.ServiceSpec, o Options) (Front, Plan, error) {
	if err := CheckPrograms(); err != nil {
		return Front{}, Plan{}, fmt.Errorf("%w: %w", console.ErrRefused, err)
	}
	defer machine.Close()
	front, err := machine.Inspect(ctx)
	if err != nil {
		return front, Plan{}, err
	}
	var plan Plan
	switch {
	case front.ServerID >= 0 && front.User == "0":
		s, err := surveyZone(ctx, machine, front, o.Servers, known)
		if err != nil {
			return front, Plan{}, err
		}
		front, plan = s.plan(front, spec, o.SkipStores)
	case front.ServerID < 0 && len(o.Servers) > 0:
		return front, Plan{}, fmt.Errorf("%w: --server applies to an HA zone, and %s is a single front-end", console.ErrUsage, front.Host)
	default:
		plan = MakePlan(front, spec, o.SkipStores)
	}
	snapshot, err := c.Snapshot(ctx)
	if err != nil {
		return front, Plan{}, err
	}
	plan.Refusals = append(plan.Refusals, unusableShares(snapshot, spec)...)
	c.Printf("%s", terminal.Wrap(Describe(front, plan), console.DefaultWidth))
	if len(plan.Refusals) > 0 {
		err = fmt.Errorf("%w: the front-end on %s can't be adopted yet. It was not changed", console.ErrRefused, front.Host)
	}
	return front, plan, err
}

func optionalSize(text string) (uint64, error) {
	if text == "" {
		return 0, nil
	}
	return config.ParseSize(text)
}

// adoptionSize returns the size of the image. The proposal is about twice the size of the data.
func adoptionSize(ctx context.Context, answers *dialogue.Answers, begun uint64, flag string, used uint64) (uint64, error) {
	if begun > 0 { // the image exists
		return begun, nil
	}
	if flag == "" {
		const gb = 1 << 30
		var err error
		if flag, err = answers.Text(ctx, dialogue.Question{
			Key: "size", Text: "Size of the service's image", Proposal: fmt.Sprintf("%dG", max(10, 2*used/gb+1)), Source: "twice what the old machine uses",
			Check: func(answer string) error { _, err := config.ParseSize(answer); return err },
		}); err != nil {
			return 0, err
		}
	}
	size, err := config.ParseSize(flag)
	if err != nil {
		return 0, fmt.Errorf("%w: --size: %w", console.ErrUsage, err)
	}
	return size, nil
}

func newAdoptionID() string {
	id := make([]byte, 8)
	_, _ = rand.Read(id) // never fails
	return hex.EncodeToString(id)
}

func confirmSwitch(ctx context.Context, c *console.Console, answers *dialogue.Answers, front Front, zone *Zone) error {
	if c.Yes {
		return nil
	}
	hosts := front.Host
	if zone != nil {
		hosts = zone.names()
	}
	agreed, err := answers.Agree(ctx, "switch", fmt.Sprintf("The copy is complete except for the latest changes. Stop the front-end on %s now, copy the rest, and start the service?", hosts))
	if err == nil && !agreed {
		err = fmt.Errorf("%w: the old front-end keeps running. The same command continues from here; --yes confirms the switch", console.ErrNotConfirmed)
	}
	return err
}

// explainAdoption adds to an error what it means for the old front-end, and what to do.
func explainAdoption(err error, a *Adoption) error {
	switch {
	case errors.Is(err, console.ErrNotConfirmed):
		return err
	case errors.Is(err, ErrFull):
		return fmt.Errorf("%w: the volume of %s is full. The old front-end is still running. Run `keepone adopt --undo`, then start again with a larger --size", console.ErrFailed, a.Service)
	case errors.Is(err, errServersChanged), errors.Is(err, errUndoneByHand), errors.Is(err, errOldMayRun):
		return fmt.Errorf("%w: %w", console.ErrRefused, err)
	case a.Step == Restoring:
		return fmt.Errorf("%w: %w. The service was not started. The other servers run again, and the zone works if they are a majority. "+
			"Repeat the command when all servers are reachable", console.ErrFailed, err)
	case a.Step == Copying:
		return fmt.Errorf("%w: %w. The old front-end is running, or restarts automatically within two minutes. The same command continues the copy", console.ErrFailed, err)
	case a.Step == Switching:
		return fmt.Errorf("%w: %w. The same command asks again. `keepone adopt --undo` starts the old front-end", console.ErrUnknown, err)
	}
	return fmt.Errorf("%w: %w. The old front-end is off. `keepone status` shows the service, and `keepone adopt --undo` starts the old front-end", console.ErrFailed, err)
}

func finishAdoption(ctx context.Context, c *console.Console, a *Adoption) error {
	if err := a.Continue(ctx); err != nil {
		return explainAdoption(err, a)
	}
	return adoptionDone(c, a)
}

func adoptionDone(c *console.Console, a *Adoption) error {
	loss := "what changed since"
	if a.Database != "" {
		loss = "what changed since outside of the database"
	}
	c.Printf("Done: keepone runs the front-end of %s as service %s. `keepone adopt --undo` starts the old one again, and loses %s. "+
		"`keepone adopt --commit` makes the adoption permanent.\n", a.oldName(), a.Service, loss)
	return nil
}

func undoAdoption(ctx context.Context, c *console.Console, a *Adoption, spec core.ServiceSpec) error {
	before := a.Step
	if before != Copying {
		if err := c.Confirm(ctx, undoQuestion(a)); err != nil {
			return err
		}
	}
	target := a.oldName()
	if err := a.Undo(ctx); errors.Is(err, ErrVMs) {
		return fmt.Errorf("%w: %w", console.ErrRefused, err)
	} else if err != nil {
		return fmt.Errorf("%w: %w. Repeat the command", console.ErrFailed, err)
	}
	c.Printf("Done: the old front-end on %s runs. Service %s stays stopped.\n", target, spec.Name)
	if before != Copying { // otherwise the next adoption replaces it
		node, _ := c.NodeSettingsOrDefaults()
		c.Printf("Before another adoption, remove its volume: %s\n", removeVolumeCommand(spec.Volume, node.Ceph.User))
	}
	return nil
}

// undoQuestion returns what an undo after the switch means.
func undoQuestion(a *Adoption) string {
	effect := "Changes since the switch are lost there. It does not know about virtual machines that were created or moved since, and could start them a second time."
	if a.Database != "" {
		effect = fmt.Sprintf("The database on %s keeps its changes since the switch, but changes to files are lost, such as new images. "+
			"If the service has since moved to another database, the old front-end could start new or moved virtual machines a second time.", a.Database)
	}
	return fmt.Sprintf("Service %s stops, and the old front-end of %s starts again. %s keepone checks the hosts first, and does nothing while such a VM is running.",
		a.Service, a.oldName(), effect)
}

// oldName returns the old machine, or the servers of the zone, for a message.
func (a *Adoption) oldName() string {
	if a.Zone != nil {
		return a.Zone.names()
	}
	return a.Target
}

func commitAdoption(ctx context.Context, c *console.Console, a *Adoption) error {
	if a.Step != Running {
		return fmt.Errorf("%w: the adoption is not complete. `keepone adopt` continues it", console.ErrRefused)
	}
	if err := c.Confirm(ctx, fmt.Sprintf("keepone will no longer be able to start the front-end on %s.", a.oldName())); err != nil {
		return err
	}
	if err := a.Commit(ctx); err != nil {
		return err
	}
	if a.Zone != nil {
		c.Printf("Done: the old servers %s are no longer needed. Their front-ends stay off.\n", a.oldName())
		return nil
	}
	c.Printf("Done: the old machine %s is no longer needed. Its front-end stays off.\n", a.Target)
	return nil
}

// copyProgress returns a function that prints the progress of the copy: in one line on a terminal, and otherwise
// every 30 seconds.
func copyProgress(c *console.Console) func(Progress) {
	every, end := 30*time.Second, "\n"
	if c.Style().Width > 0 {
		every, end = time.Second, "\r"
	}
	var last time.Time
	return func(p Progress) {
		if p.Left > 0 && time.Since(last) >= every {
			last = time.Now()
			c.Printf("%3d %%  %s  %s  at most %s left   %s", p.Percent, terminal.Size(p.Bytes), p.Rate, p.Left.Round(time.Second), end)
		}
	}
}
