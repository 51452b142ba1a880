package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/spf13/cobra"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/corosync"
	"github.com/keepone-ha/keepone/pkg/driver/crm"
	"github.com/keepone-ha/keepone/pkg/pacemaker/setup"
)

const corosyncConf = "/etc/corosync/corosync.conf"

var setupFormats = []string{"pcs", "crmsh", "xml", "corosync"}

func pacemakerCommand(c *console.Console) *cobra.Command {
	return commandGroup("pacemaker", "Configure Pacemaker to run the services", "keepone pacemaker setup --check", pacemakerSetupCommand(c))
}

// pacemakerFlags are the options of `keepone pacemaker setup`.
type pacemakerFlags struct {
	style, format, document string
	check, remove, correct  bool
	cib, corosync           string
	options                 setup.Options
}

func pacemakerSetupCommand(c *console.Console) *cobra.Command {
	var f pacemakerFlags
	cmd := &cobra.Command{
		Use:   "setup",
		Short: "Print or check the configuration of Pacemaker and corosync",
		Long: "Prints the Pacemaker configuration that matches the cluster document, by default as pcs commands. Review and run them " +
			"yourself: the command changes nothing.\n\n" +
			"With --check it compares the live CIB and " + corosyncConf + " with that configuration, and asks Pacemaker's scheduler " +
			"whether it would start, monitor and recover each service. Use the same options as for the setup. The exit code is 1 if there are differences.",
		Example: "keepone pacemaker setup --style one > setup.sh\nkeepone pacemaker setup --check",
	}
	cmd.RunE = func(cmd *cobra.Command, _ []string) error { return pacemakerSetup(cmd.Context(), c, f) }
	flags := cmd.Flags()
	flags.StringVar(&f.style, "style", "", "`style` of the resources: one (a single resource, recommended), or promotable (volume, file system and container). "+
		"The default is the style that Pacemaker has, and otherwise promotable")
	flags.StringVar(&f.format, "format", "pcs", "output `format`: pcs, crmsh, xml (a CIB) or corosync (corosync.conf)")
	flags.StringVar(&f.document, "document", "", "use the cluster document in this `file`, - for standard input (default: the current document)")
	flags.BoolVar(&f.options.PerNode, "fence-per-node", false, "create one fence device for each node instead of one for all")
	flags.StringVar(&f.options.PasswordScript, "bmc-password-script", "",
		"`program` that prints the password of a node's BMC. With it, Pacemaker fences a node directly if keepone can't")
	flags.BoolVar(&f.check, "check", false, "compare the configuration with that of Pacemaker and corosync")
	flags.BoolVar(&f.remove, "remove", false, "print the pcs commands that remove the setup. Services keep running")
	flags.BoolVar(&f.correct, "correct", false, "print the live resources as XML, in the order and with the names that an older setup lacks")
	flags.StringVar(&f.cib, "cib", "", "check or correct this CIB `file` instead of the live one")
	flags.StringVar(&f.corosync, "corosync", "", "check this `file` instead of corosync.conf")
	completeFlag(cmd, "style", oneOf(string(setup.StylePromotable), string(setup.StyleOne)))
	completeFlag(cmd, "format", oneOf(setupFormats...))
	return cmd
}

func pacemakerSetup(ctx context.Context, c *console.Console, f pacemakerFlags) error {
	f.options.Style = setup.Style(f.style)
	switch {
	case f.style != "" && f.options.Style != setup.StylePromotable && f.options.Style != setup.StyleOne:
		return console.WrongUsage(fmt.Errorf("unknown style %q: it must be promotable or one", f.style))
	case !slices.Contains(setupFormats, f.format):
		return console.WrongUsage(fmt.Errorf("unknown format %q: it must be pcs, crmsh, xml or corosync", f.format))
	case f.correct && (f.check || f.remove):
		return console.WrongUsage(errors.New("--correct can't be used with --check or --remove"))
	case f.correct && f.corosync == "":
		return printCorrected(ctx, c, f.cib)
	case !f.check && (f.cib != "" || f.corosync != ""):
		return console.WrongUsage(fmt.Errorf("--cib and --corosync need --check"))
	}
	node, err := c.NodeSettings()
	if err != nil {
		return err
	}
	spec, err := c.DocumentOrPresent(ctx, f.document)
	if err != nil {
		return err
	}
	f.options.Run, f.options.Volumes = node.RunDir, node.VolumesDir
	f.options.Hosts = crm.Hosts(ctx)
	if f.style == "" {
		f.options.Style = presentStyle(ctx, spec, f.cib)
	}
	expected := setup.New(spec, f.options)
	switch {
	case f.check:
		return pacemakerCheck(ctx, c, spec, expected, f)
	case f.remove:
		c.Printf("%s", expected.Removal())
	case f.format == "corosync":
		c.Printf("%s", expected.Corosync.Text())
	case f.format == "crmsh":
		c.Printf("%s", expected.CRMSh())
	case f.format == "xml":
		c.Printf("%s", expected.XML())
	default:
		c.Printf("%s", expected.PCS())
	}
	return nil
}

// presentStyle returns the style of a file or of the live CIB. Without one it returns promotable, which scripts may rely on.
func presentStyle(ctx context.Context, spec core.Spec, file string) setup.Style {
	text, err := readCIB(ctx, file)
	if err != nil { // only the check needs a CIB, and it reports the error
		return setup.StylePromotable
	}
	cib, err := setup.ParseCIB(text)
	if style, isKnown := setup.StyleOf(cib, spec); err == nil && isKnown {
		return style
	}
	return setup.StylePromotable
}

// pacemakerCheck prints every difference. If a file is named, it checks only that.
func pacemakerCheck(ctx context.Context, c *console.Console, spec core.Spec, expected setup.Setup, f pacemakerFlags) error {
	live := f.cib == "" && f.corosync == ""
	var found []string
	if live || f.cib != "" {
		differences, err := cibDifferences(ctx, c, spec, expected, f.cib)
		if err != nil {
			return err
		}
		found = append(found, differences...)
	}
	if live || f.corosync != "" {
		differences, err := corosyncDifferences(ctx, expected.Corosync, f.corosync)
		if err != nil {
			return err
		}
		found = append(found, differences...)
	}
	if len(found) == 0 {
		c.Printf("No differences.\n")
		return nil
	}
	for _, line := range found {
		c.Printf("%s\n", line)
	}
	c.Printf("\nDifferences: %d. `keepone pacemaker setup` prints the expected settings. A changed parameter restarts its resource.\n", len(found))
	return console.ErrProblemsFound
}

func printCorrected(ctx context.Context, c *console.Console, file string) error {
	cib, err := readCIB(ctx, file)
	if err != nil {
		return err
	}
	resources, _, err := setup.Correct(cib)
	if err != nil {
		return err
	}
	c.Printf("%s\n", resources)
	return nil
}

// cibDifferences checks a file, or the live CIB if file is empty.
func cibDifferences(ctx context.Context, c *console.Console, spec core.Spec, expected setup.Setup, file string) ([]string, error) {
	text, err := readCIB(ctx, file)
	if err != nil {
		return nil, err
	}
	cib, err := setup.ParseCIB(text)
	if err != nil {
		return nil, err
	}
	_, outdated, err := setup.Correct(text)
	if err != nil {
		return nil, err
	}
	faults, err := setup.CheckRecovery(ctx, spec, text)
	switch {
	case errors.Is(err, crm.ErrNoSimulator):
		c.Notice("It was not checked whether Pacemaker would recover the services, because %v.", err)
	case err != nil:
		faults = []string{"it is not known whether Pacemaker would recover the services: " + err.Error()}
	}
	return slices.Concat(expected.Differs(cib), faults, outdated), nil
}

// readCIB reads a file, or queries Pacemaker if file is empty.
func readCIB(ctx context.Context, file string) ([]byte, error) {
	if file == "" {
		return crm.ReadCIB(ctx)
	}
	return os.ReadFile(file)
}

// corosyncDifferences checks a file. If file is empty, it checks corosync.conf and the running
// corosync.
func corosyncDifferences(ctx context.Context, want setup.Corosync, file string) ([]string, error) {
	path := file
	if path == "" {
		path = corosyncConf
	}
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("read corosync.conf: %w", err)
	}
	conf, err := setup.ParseConf(text)
	if err != nil {
		return nil, err
	}
	found := want.Differs(ctx, conf)
	if file != "" {
		return found, nil
	}
	running, err := corosync.ReadTotem(ctx)
	if err != nil {
		return append(found, err.Error()), nil
	}
	return append(found, want.Runs(running.Token, running.Consensus)...), nil
}
