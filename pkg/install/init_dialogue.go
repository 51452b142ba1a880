package install

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/base/phrase"
	"github.com/keepone-ha/keepone/pkg/cluster/pki"
	"github.com/keepone-ha/keepone/pkg/config"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/install/dialogue"
	"github.com/keepone-ha/keepone/pkg/install/machine"
)

// firstNode is this node while it creates a cluster from answers: those of an operator, or of an
// answers file.
type firstNode struct {
	sys        string // where sysfs is; empty: /sys
	c          *console.Console
	a          *dialogue.Answers
	machine    *machine.Machine
	node       config.NodeFile
	created    bool     // the node file has yet to be written
	document   string   // path of the cluster document
	scratch    string   // directory for temporary files; empty: none yet
	monitors   []string // of Ceph; empty: not known
	plan       plan
	ceph       cephPlan
	startUnits func(context.Context, *console.Console) (started bool, err error)

	prepareBackups PrepareBackups
	hasDestination bool // it is prepared
}

// initKeys are the answers that an answers file of init may have.
func initKeys() []string { return slices.Concat([]string{"cluster"}, machine.Keys, serviceKeys) }

// initFromAnswers is `keepone init` without a document.
func initFromAnswers(ctx context.Context, c *console.Console, o InitOptions) error {
	if os.Geteuid() != 0 {
		return fmt.Errorf("%w: run keepone init as root", console.ErrRefused)
	}
	f := &firstNode{c: c, startUnits: startFirst, prepareBackups: o.PrepareBackups}
	if err := f.prepare(o.Answers, o.Node); err != nil {
		return err
	}
	if err := findPrograms(); err != nil {
		return err
	}
	if !console.InNoCluster(f.node) {
		return f.resume(ctx)
	}
	return f.run(ctx)
}

// prepare reads what is known before the first question.
func (f *firstNode) prepare(file string, options NodeOptions) (err error) {
	pki.Conceal() // the answers have passwords
	if f.a, err = dialogue.New(f.c, file, initKeys()); err != nil {
		return err
	}
	f.machine = machine.New(f.a)
	f.node, err = config.LoadNode(f.c.NodeFile)
	if errors.Is(err, fs.ErrNotExist) {
		f.node = config.DefaultNode()
		f.created = true
	} else if err != nil {
		return err
	}
	f.giveKnown(options)
	f.document = filepath.Join(filepath.Dir(f.c.NodeFile), "cluster.toml")
	return nil
}

// run asks, shows a summary, and creates and starts the cluster.
func (f *firstNode) run(ctx context.Context) error {
	defer f.removeScratch()
	var err error
	if f.a.Earlier, err = earlierAnswers(f.document); err != nil {
		return err
	}
	if f.a.Asks {
		f.c.Notice("This creates a keepone cluster with this node as its first member. To accept a proposal in brackets, press Enter. " +
			"keepone changes nothing before you have confirmed the summary, unless a question says so.\n")
	}
	if err := f.ask(ctx); err != nil {
		return err
	}
	text := f.plan.document(f.a.Sources)
	if _, err := config.Parse(text, config.Options{File: f.document, UserInput: true}); err != nil {
		return console.AsInvalidDocument(err)
	}
	f.showSummary()
	if f.a.Asks {
		if err := f.c.Confirm(ctx, "Create this cluster?"); err != nil {
			return err
		}
	}
	if err := f.create(ctx, text); err != nil {
		return fmt.Errorf("%w. Correct that, and run `keepone init` again. It proposes the same answers", err)
	}
	return f.start(ctx)
}

// resume starts a cluster that an earlier init has created, if keepone has not started since.
func (f *firstNode) resume(ctx context.Context) error {
	text, err := os.ReadFile(filepath.Join(f.node.DataDir, config.FirstDocumentFile))
	if err != nil {
		return alreadyMemberError(f.node)
	}
	spec, err := config.Parse(string(text), config.Options{File: f.document, Sealed: true})
	if err != nil {
		return err
	}
	if len(spec.Services) > 0 {
		f.plan.service = &spec.Services[0]
	}
	if f.a.Asks {
		if err := f.c.Confirm(ctx, fmt.Sprintf("An earlier keepone init has created the cluster %s, but keepone has not started yet. Start it?", spec.Cluster)); err != nil {
			return err
		}
	}
	return f.start(ctx)
}

// giveKnown adds answers that need no question: those of options, and of a node file that exists.
func (f *firstNode) giveKnown(options NodeOptions) {
	if options.Name != "" {
		f.a.Given["name"] = options.Name
	}
	if len(options.Links) > 0 {
		f.a.Given["links"] = strings.Join(options.Links, ",")
	}
	if !f.created {
		f.a.Given["name"], f.a.Given["links"] = string(f.node.Name), phrase.List(f.node.Links)
	}
}

func (f *firstNode) ask(ctx context.Context) error {
	var err error
	f.plan.cluster, err = f.a.Text(ctx, dialogue.Question{
		Key: "cluster", Text: "Name of the cluster, which no other one in your network has", Proposal: "cloud", Check: checkName,
	})
	if err != nil {
		return err
	}
	if f.plan.node, err = f.machine.Describe(ctx, core.Spec{Cluster: f.plan.cluster}); err != nil {
		return err
	}
	if f.a.Asks {
		f.c.Show("\n")
	}
	f.plan.service, err = f.describeService(ctx)
	if err != nil || f.plan.service == nil {
		return err
	}
	return f.machine.OpenBridge(ctx, f.plan.node, *f.plan.service)
}

func checkName(name string) error {
	if err := pki.CheckName(core.NodeName(name)); err != nil {
		return fmt.Errorf("%s is not a valid name: use lower-case letters, digits and inner hyphens", name)
	}
	return nil
}
