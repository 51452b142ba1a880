package requests

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/config"
	"github.com/keepone-ha/keepone/pkg/core"
)

// document returns the cluster document. A read-only caller gets it without secrets.
func (s *Server) document(_ context.Context, c Caller, _ json.RawMessage, _ func(any) error) (any, error) {
	document := s.Cluster.State().Document
	if c.Access >= rpc.AccessChange || document.Text == "" {
		return document, nil
	}
	var err error
	document.Text, err = config.HidePasswords(document.Text)
	return document, err
}

// checkDocument returns what a new document would change.
func (s *Server) checkDocument(ctx context.Context, _ Caller, ask api.Config, _ func(any) error) (api.Changes, error) {
	if err := s.checkWithFeatures(ctx, ask); err != nil {
		return api.Changes{}, err
	}
	d, err := s.readDocument(ask, false)
	if err != nil {
		return api.Changes{}, err
	}
	d.changes.Refused = d.problems
	// A node that has not received the State yet can't try the change.
	if state := s.Cluster.State(); d.problems == "" && len(d.changes.Lines) > 0 && state.Services != nil {
		err := core.CheckWithView(state, d.command, func() core.View { return core.View{} })
		if err == nil {
			_, err = core.Apply(state, core.Entry{At: state.Now, By: s.Node, Command: d.command})
		}
		if err != nil {
			d.changes.Refused = rpc.Refusal(err)
		}
	}
	return d.changes, nil
}

// applyDocument replaces the cluster document.
func (s *Server) applyDocument(ctx context.Context, c Caller, ask api.Config, _ func(any) error) (api.Changes, error) {
	if err := s.checkWithFeatures(ctx, ask); err != nil {
		return api.Changes{}, err
	}
	d, err := s.readDocument(ask, false)
	if err != nil {
		return api.Changes{}, err
	}
	if d.problems != "" {
		return api.Changes{}, rpc.Refuse("%s", d.problems)
	}
	d.command.By = fmt.Sprintf("%s on %s", c.Name, s.Node)
	if err := s.Commit(ctx, d.command); err != nil {
		return api.Changes{}, err
	}
	d.changes.Version = d.command.Expect + 1
	return d.changes, nil
}

// ReplaceDocument applies a document that keepone has derived from the version expect of the current one.
func (s *Server) ReplaceDocument(ctx context.Context, by, text string, expect uint64) error {
	_, err := s.applyDocument(ctx, Caller{Name: by}, api.Config{Text: text, File: "cluster document", Expect: expect}, nil)
	return err
}

// checkWithFeatures returns an error if a feature could not work with the new document.
func (s *Server) checkWithFeatures(ctx context.Context, ask api.Config) error {
	spec, err := config.Parse(ask.Text, config.Options{File: ask.File, Growing: true})
	if err != nil {
		return nil //nolint:nilerr // readDocument reports it
	}
	for _, check := range s.DocumentChecks {
		if err := check(ctx, spec); err != nil {
			return rpc.Refuse("%s: %v", ask.File, err)
		}
	}
	return nil
}

// newDocument is a document that was read, with what it would change.
type newDocument struct {
	command  core.Configure
	changes  api.Changes
	problems string // why it can't be applied now, one reason per line; empty if it can
}

// readDocument parses a document, seals its secrets, and returns it with its differences from the current one.
// growing allows two nodes.
func (s *Server) readDocument(ask api.Config, growing bool) (newDocument, error) {
	if _, _, err := config.ParseChange(ask.Text, s.Cluster.State().Document.Text, config.Options{File: ask.File, Growing: growing}); err != nil {
		return newDocument{}, rpc.Refuse("%v", err)
	}
	text, err := config.SealPasswords(ask.Text, s.Keys.Seal)
	if err != nil {
		return newDocument{}, rpc.Refuse("seal passwords: %v", err)
	}
	state := s.Cluster.State() // one reading, so that the defaults are those of the version that the change expects
	spec, err := config.Parse(text, config.Options{File: ask.File, Sealed: true, Growing: true, FormerDefaults: state.Level < core.LevelSafeDefaults})
	if err == nil {
		err = config.CheckSealed(text, s.Keys.Unseal)
	}
	if err != nil {
		return newDocument{}, rpc.Refuse("%v", err)
	}
	return compare(state, spec, text, ask.Expect), nil
}

// NewDefaults returns the change that gives the cluster document this version's defaults, or nil if it has them. It is a part
// of core.Finalize.
func NewDefaults(state core.State) (*core.Configure, error) {
	if state.Level >= core.LevelSafeDefaults {
		return nil, nil
	}
	read, err := config.Parse(state.Document.Text, config.Options{File: "cluster document", Growing: true})
	if err != nil {
		return nil, err
	}
	spec := state.Spec
	spec.Services = slices.Clone(spec.Services)
	for i, service := range spec.Services {
		if now := read.Service(service.Name); now != nil {
			spec.Services[i].Volume.Mapper = now.Volume.Mapper
			spec.Services[i].Volume.Snapshots = now.Volume.Snapshots
			spec.Services[i].Reconcile = now.Reconcile
		}
	}
	return new(compare(state, spec, state.Document.Text, 0).command), nil
}

// compare returns what a document would change. expect is the version that the document is based on, or 0 for the
// current one.
func compare(state core.State, spec core.Spec, text string, expect uint64) newDocument {
	if expect == 0 {
		expect = state.Document.Version
	}
	d := newDocument{command: core.Configure{Expect: expect, Document: core.Document{Text: text, Digest: config.Digest(text)}, Spec: spec}}
	d.changes.Version = state.Document.Version
	var problems, texts []string
	for _, c := range config.Diff(state.Spec, spec) {
		texts = append(texts, c.Text)
		d.changes.Lines = append(d.changes.Lines, c.String())
		if problem := changeProblem(state, c); problem != "" {
			problems = append(problems, c.Text+": "+problem)
		}
	}
	d.command.Changes = strings.Join(texts, "; ")
	if len(problems) > 0 && state.Spec.Manager != spec.Manager {
		problems = append(problems, managerSteps(spec.Manager))
	}
	d.problems = strings.Join(problems, "\n")
	return d
}

// changeProblem returns why a change can't be applied now and what to do first, or "" if it can be applied. This
// check only informs the operator early. core repeats the checks that safety needs, because State may change before
// the commit.
func changeProblem(state core.State, c config.Change) string {
	if _, member := state.Nodes[c.Node]; member {
		return fmt.Sprintf("it is still a member: `keepone node remove %s` first", c.Node)
	}
	switch c.Effect {
	case config.EffectRefused:
		return "can't be changed"
	case config.EffectMaintenance:
		return maintenanceProblem(state)
	case config.EffectStopped:
		if g := state.Services[c.Service].Grant; g != nil {
			return fmt.Sprintf("needs %s stopped, and %s holds it: `keepone service stop %s` first", c.Service, g.Node, c.Service)
		}
	case config.EffectAtOnce, config.EffectNextStart, config.EffectRestart:
	}
	return ""
}

// maintenanceProblem returns why a change that needs maintenance mode can't be applied now.
func maintenanceProblem(state core.State) string {
	if !state.Maintenance.On {
		return "needs maintenance mode: `keepone maintenance on --for 1h` first"
	}
	for _, name := range state.ServiceNames() {
		g := state.Services[name].Grant
		// I5: a holder that has not accepted maintenance yet still uses a lease of the old length.
		if g == nil || state.Maintenance.Accepted[g.Node] == g.BootID {
			continue
		}
		if state.Nodes[g.Node].State == core.NodeDown {
			return fmt.Sprintf("needs maintenance mode, and %[1]s can't be reached: `keepone fence %[1]s`, or `keepone fence confirm %[1]s` if it is certainly off", g.Node)
		}
		return fmt.Sprintf("needs maintenance mode, which has not reached %s yet: wait a moment, or run `keepone service stop %s --local` there", g.Node, name)
	}
	return ""
}

// managerSteps returns the steps by which another cluster manager takes over running services.
func managerSteps(to core.Manager) string {
	if to == core.ManagerPacemaker {
		return "The steps, with corosync and Pacemaker running on every node. Running services continue:\n" +
			"  1. keepone maintenance on --for 1h\n" +
			"  2. keepone config apply FILE, and wait until keepone status shows Pacemaker in maintenance-mode\n" +
			"  3. run what `keepone pacemaker setup` prints, on one node\n" +
			"  4. crm_mon -1 shows each service on the node that runs it\n" +
			"  5. keepone maintenance off"
	}
	return "The steps. Running services continue:\n" +
		"  1. keepone maintenance on --for 1h\n" +
		"  2. keepone config apply FILE\n" +
		"  3. run what `keepone pacemaker setup --remove` prints, on one node\n" +
		"  4. keepone maintenance off"
}
