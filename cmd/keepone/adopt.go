package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/keepone-ha/keepone/pkg/adopt"
	"github.com/keepone-ha/keepone/pkg/config"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/op"
	"github.com/keepone-ha/keepone/pkg/report"
)

// adoptFlags are the options of keepone adopt.
type adoptFlags struct {
	service, size, bandwidth, answers string
	skipStores                        bool
	check, undo, commit, resume       bool
	checked                           []string
}

func (c *cli) adoptCommand() *cobra.Command {
	var flags adoptFlags
	cmd := &cobra.Command{
		Use: "adopt [USER@HOST]", Short: "Move a running front-end from its machine into a service", Args: cobra.MaximumNArgs(1),
		Long: "Copies the whole system of the old machine over SSH while its front-end runs. After a confirmation it stops the old front-end, copies the rest, " +
			"and starts the service. Until then the old front-end stays as it is, also if the copy is interrupted: the same command continues it.\n\n" +
			"The old machine keeps its front-end off, also after a reboot. `keepone adopt --undo` starts it again, `keepone adopt --commit` removes this way back.",
		Example: "keepone adopt --check root@10.0.0.60\nkeepone adopt root@10.0.0.60 --size 40G\nkeepone adopt --undo\nkeepone adopt --commit",
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		target := strings.Join(args, "")
		if len(flags.checked) > 0 && !flags.undo {
			return usageError(cmd, errors.New("--checked needs --undo"))
		}
		if target != "" {
			if err := adopt.CheckTarget(target); err != nil {
				return usageError(cmd, err)
			}
		}
		return c.adopt(cmd, flags, target)
	}
	f := cmd.Flags()
	f.StringVar(&flags.service, "service", "", "`service` that takes the front-end (default: the only one)")
	f.StringVar(&flags.size, "size", "", "`size` of the service's image, such as 40G")
	f.StringVar(&flags.bandwidth, "bandwidth", "", "most bytes per second of the copy: a `size` such as 50M")
	f.StringVar(&flags.answers, "answers", "", "TOML `file` with the answers to all questions: old, size, switch")
	f.BoolVar(&flags.skipStores, "skip-datastores", false, "do not copy the images in /var/lib/one/datastores")
	f.BoolVar(&flags.check, "check", false, "only report what would be done")
	f.BoolVar(&flags.undo, "undo", false, "stop the service and start the old front-end again")
	f.StringSliceVar(&flags.checked, "checked", nil, "with --undo: `host` that is not asked, because it runs only VMs that it ran at the switch")
	f.BoolVar(&flags.commit, "commit", false, "remove the way back to the old front-end")
	f.BoolVar(&flags.resume, "resume", false, "continue after the switch, as this node does when it boots")
	cmd.MarkFlagsMutuallyExclusive("check", "undo", "commit", "resume")
	return cmd
}

func (c *cli) adopt(cmd *cobra.Command, flags adoptFlags, target string) error {
	ctx := cmd.Context()
	spec, service, err := c.adopted(ctx, flags.service)
	if err != nil {
		return err
	}
	a, err := c.openAdoption(spec)
	if err != nil {
		return err
	}
	unlock, err := adopt.Lock(a.Dir)
	if err != nil {
		return fmt.Errorf("%w: %w", errRefused, err)
	}
	defer unlock()
	a.Record, err = adopt.Load(a.Dir)
	begun := err == nil
	switch {
	case err != nil && !errors.Is(err, adopt.ErrNone):
		return err
	case !begun && (flags.undo || flags.commit || flags.resume):
		return fmt.Errorf("%w: %w. It is done on the node where the adoption began", errRefused, err)
	case flags.undo:
		a.Checked = flags.checked
		return c.undoAdoption(ctx, a, spec)
	case flags.commit:
		return c.commitAdoption(ctx, a)
	case flags.resume:
		return a.Continue(ctx)
	case begun && target != "" && target != a.Target:
		return fmt.Errorf("%w: the adoption of %s has begun. End it first: keepone adopt --undo", errRefused, a.Target)
	case begun && a.Step != adopt.Copying:
		return c.finishAdoption(ctx, a)
	case service.Grant != nil && !flags.check:
		return fmt.Errorf("%w: service %s runs on %s already", errRefused, spec.Name, service.Grant.Node)
	}
	return c.beginAdoption(ctx, a, spec, flags, target)
}

// openAdoption returns the adoption for a service, without its record.
func (c *cli) openAdoption(spec core.ServiceSpec) (*adopt.Adoption, error) {
	node, err := c.nodeSettings()
	if err != nil {
		return nil, err
	}
	a := &adopt.Adoption{
		Dir:     filepath.Join(node.DataDir, "adopt", string(spec.Name)),
		Cluster: adoptCluster{c, spec.Name}, Report: c.copyProgress(),
		Say: func(format string, args ...any) {
			c.printf("%s  %s\n", time.Now().Format(time.TimeOnly), fmt.Sprintf(format, args...))
		},
	}
	if len(spec.Network.Addresses) > 0 {
		a.Address = spec.Network.Addresses[0].Addr().String()
	}
	return a, nil
}

// adopted returns the service that takes the front-end.
func (c *cli) adopted(ctx context.Context, name string) (core.ServiceSpec, core.Service, error) {
	var snapshot op.Snapshot
	if err := c.query(ctx, op.MethodSnapshot, struct{}{}, &snapshot); err != nil {
		return core.ServiceSpec{}, core.Service{}, err
	}
	services := snapshot.State.Spec.Services
	if name == "" && len(services) == 1 {
		name = string(services[0].Name)
	}
	spec := snapshot.State.Spec.Service(core.ServiceName(name))
	if spec == nil {
		return core.ServiceSpec{}, core.Service{}, fmt.Errorf("%w: name a service of the cluster document with --service: `keepone service list` shows them", errRefused)
	}
	return *spec, snapshot.State.Services[spec.Name], nil
}

// beginAdoption inspects the old machine, and copies it unless only a check was asked for.
func (c *cli) beginAdoption(ctx context.Context, a *adopt.Adoption, spec core.ServiceSpec, flags adoptFlags, target string) error {
	answers, err := c.newAnswers(flags.answers, []string{"old", "size", "switch"})
	if err != nil {
		return err
	}
	if target = cmp.Or(target, a.Target); target == "" {
		if target, err = answers.text(ctx, question{Key: "old", Text: "Machine with the old front-end, such as root@10.0.0.60", Check: adopt.CheckTarget}); err != nil {
			return err
		}
	}
	front, plan, err := c.inspectOld(ctx, adopt.Machine{Target: target, Dir: a.Dir}, spec, flags.skipStores)
	if err != nil || flags.check {
		return err
	}
	if a.Limit, err = optionalSize(flags.bandwidth); err != nil {
		return fmt.Errorf("%w: --bandwidth: %w", errUsage, err)
	}
	size, err := c.adoptionSize(ctx, answers, a.Size, flags.size, plan.Bytes)
	if err != nil {
		return err
	}
	if a.ID == "" {
		a.Record = adopt.Record{ID: newAdoptionID(), Target: target, Service: spec.Name, Size: size}
		if err := a.Begin(); err != nil {
			return err
		}
	}
	a.Confirm = func(ctx context.Context) error { return c.confirmSwitch(ctx, answers, front) }
	if err := a.Run(ctx, front, plan); err != nil {
		return c.explainAdoption(err, a)
	}
	return c.adoptionDone(a)
}

// inspectOld prints what is on the old machine. It returns an error if its front-end can't be
// adopted.
func (c *cli) inspectOld(ctx context.Context, machine adopt.Machine, spec core.ServiceSpec, skipStores bool) (adopt.Front, adopt.Plan, error) {
	if err := adopt.CheckPrograms(); err != nil {
		return adopt.Front{}, adopt.Plan{}, fmt.Errorf("%w: %w", errRefused, err)
	}
	defer machine.Close()
	front, err := machine.Inspect(ctx)
	if err != nil {
		return front, adopt.Plan{}, err
	}
	plan := adopt.MakePlan(front, spec, skipStores)
	c.printf("%s", report.Wrap(adopt.Describe(front, plan), helpWidth))
	if len(plan.Refusals) > 0 {
		err = fmt.Errorf("%w: the front-end on %s can't be adopted yet. It was not changed", errRefused, front.Host)
	}
	return front, plan, err
}

func optionalSize(text string) (uint64, error) {
	if text == "" {
		return 0, nil
	}
	return config.ParseSize(text)
}

// adoptionSize returns the size of the image. The proposal leaves room for as much again.
func (c *cli) adoptionSize(ctx context.Context, answers *answers, begun uint64, flag string, used uint64) (uint64, error) {
	if begun > 0 { // the image exists
		return begun, nil
	}
	if flag == "" {
		const gb = 1 << 30
		var err error
		if flag, err = answers.text(ctx, question{
			Key: "size", Text: "Size of the service's image", Proposal: fmt.Sprintf("%dG", max(10, 2*used/gb+1)), Source: "twice what the old machine uses",
			Check: func(answer string) error { _, err := config.ParseSize(answer); return err },
		}); err != nil {
			return 0, err
		}
	}
	size, err := config.ParseSize(flag)
	if err != nil {
		return 0, fmt.Errorf("%w: --size: %w", errUsage, err)
	}
	return size, nil
}

func newAdoptionID() string {
	id := make([]byte, 8)
	_, _ = rand.Read(id) // never fails
	return hex.EncodeToString(id)
}

func (c *cli) confirmSwitch(ctx context.Context, answers *answers, front adopt.Front) error {
	if c.yes {
		return nil
	}
	agreed, err := answers.agree(ctx, "switch", fmt.Sprintf("The copy is complete but for the last changes. Stop the front-end on %s now, copy the rest, and start the service?", front.Host))
	if err == nil && !agreed {
		err = fmt.Errorf("%w: the old front-end runs on. The same command continues from here; --yes confirms the switch", errNotConfirmed)
	}
	return err
}

// explainAdoption adds to an error what it means for the old front-end, and what to do.
func (c *cli) explainAdoption(err error, a *adopt.Adoption) error {
	switch {
	case errors.Is(err, errNotConfirmed):
		return err
	case errors.Is(err, adopt.ErrFull):
		return fmt.Errorf("%w: the volume of %s is full. The old front-end runs. Begin again with a larger --size, after: keepone adopt --undo", errFailed, a.Service)
	case a.Step == adopt.Copying:
		return fmt.Errorf("%w: %w. The old front-end runs, or starts again by itself within two minutes. The same command continues the copy", errFailed, err)
	case a.Step == adopt.Switching:
		return fmt.Errorf("%w: %w. The same command asks again. `keepone adopt --undo` starts the old front-end", errUnknown, err)
	}
	return fmt.Errorf("%w: %w. The old front-end is off. `keepone status` shows the service, and `keepone adopt --undo` starts the old front-end", errFailed, err)
}

func (c *cli) finishAdoption(ctx context.Context, a *adopt.Adoption) error {
	if err := a.Continue(ctx); err != nil {
		return c.explainAdoption(err, a)
	}
	return c.adoptionDone(a)
}

func (c *cli) adoptionDone(a *adopt.Adoption) error {
	c.printf("Done: keepone runs the front-end of %s as service %s. `keepone adopt --undo` starts the old one again, and loses what changed since. "+
		"`keepone adopt --commit` ends this possibility.\n", a.Target, a.Service)
	return nil
}

func (c *cli) undoAdoption(ctx context.Context, a *adopt.Adoption, spec core.ServiceSpec) error {
	before := a.Step
	if before != adopt.Copying {
		if err := c.confirm(ctx, fmt.Sprintf("Service %s stops, and the old front-end of %s starts again. Changes since the switch are lost there. "+
			"It does not know virtual machines that were created or moved since, and could start them a second time. The hosts are asked first, and nothing is done while such a machine runs.", spec.Name, a.Target)); err != nil {
			return err
		}
	}
	target := a.Target
	if err := a.Undo(ctx); errors.Is(err, adopt.ErrGuests) {
		return fmt.Errorf("%w: %w", errRefused, err)
	} else if err != nil {
		return fmt.Errorf("%w: %w. Repeat the command", errFailed, err)
	}
	c.printf("Done: the old front-end on %s runs. Service %s stays stopped.\n", target, spec.Name)
	if before != adopt.Copying { // otherwise the next adoption replaces it
		node, _ := c.nodeSettingsOrDefaults()
		c.printf("Before another adoption, remove its volume: rbd --id %s rm %s\n", node.Ceph.User, spec.Volume.Name())
	}
	return nil
}

func (c *cli) commitAdoption(ctx context.Context, a *adopt.Adoption) error {
	if a.Step != adopt.Running {
		return fmt.Errorf("%w: the adoption is not complete. `keepone adopt` continues it", errRefused)
	}
	if err := c.confirm(ctx, fmt.Sprintf("The front-end on %s can't be started by keepone again.", a.Target)); err != nil {
		return err
	}
	target := a.Target
	if err := a.Commit(ctx); err != nil {
		return err
	}
	c.printf("Done: the old machine %s is no longer needed. Its front-end stays off.\n", target)
	return nil
}

// copyProgress returns a function that prints the progress of the copy: on a terminal in one line,
// otherwise every half a minute.
func (c *cli) copyProgress() func(adopt.Progress) {
	every, end := 30*time.Second, "\n"
	if terminalWidth(c.out) > 0 {
		every, end = time.Second, "\r"
	}
	var last time.Time
	return func(p adopt.Progress) {
		if p.Left > 0 && time.Since(last) >= every {
			last = time.Now()
			c.printf("%3d %%  %s  %s  at most %s left   %s", p.Percent, report.Size(p.Bytes), p.Rate, p.Left.Round(time.Second), end)
		}
	}
}
