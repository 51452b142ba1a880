package main

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/keepone-ha/keepone/pkg/cluster/config"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/install"
	"github.com/keepone-ha/keepone/pkg/operate/console"
	"github.com/keepone-ha/keepone/pkg/operate/op"
)

func configCommand(c *console.Console) *cobra.Command {
	return commandGroup("config", "Check, show and change the cluster document", "keepone config show",
		configCheckCommand(c), configDiffCommand(c), configApplyCommand(c), configShowCommand(c))
}

func configCheckCommand(c *console.Console) *cobra.Command {
	return &cobra.Command{
		Use: "check FILE", Short: "Check a file, without a cluster", Args: cobra.ExactArgs(1), Example: "keepone config check cluster.toml",
		RunE: func(cmd *cobra.Command, args []string) error {
			_, spec, err := install.CheckDocument(cmd.Context(), c, args[0])
			if err != nil {
				return err
			}
			c.Printf("%s is valid: cluster %s, %d nodes, %d services.\n", args[0], spec.Cluster, len(spec.Nodes), len(spec.Services))
			return nil
		},
	}
}

func configDiffCommand(c *console.Console) *cobra.Command {
	return &cobra.Command{
		Use: "diff FILE", Short: "Show what a file would change, and when", Args: cobra.ExactArgs(1), Example: "keepone config diff cluster.toml",
		RunE: func(cmd *cobra.Command, args []string) error {
			_, _, err := showChanges(cmd.Context(), c, args[0])
			return err
		},
	}
}

// showChanges checks a document and prints what it would change.
func showChanges(ctx context.Context, c *console.Console, path string) (string, op.Changes, error) {
	text, _, err := c.ReadNewDocument(ctx, path)
	if err != nil {
		return "", op.Changes{}, err
	}
	var changes op.Changes
	if err := c.Query(ctx, op.MethodConfigCheck, op.Config{Text: text, File: path}, &changes); err != nil {
		return "", op.Changes{}, err
	}
	if len(changes.Lines) == 0 {
		c.Printf("Nothing changes.\n")
	}
	for _, line := range changes.Lines {
		c.Printf("%s\n", line)
	}
	if changes.Refused != "" {
		c.Notice("This can't be applied now:")
	}
	for line := range strings.Lines(changes.Refused) {
		c.Notice("  %s", strings.TrimSuffix(line, "\n"))
	}
	return text, changes, nil
}

func configApplyCommand(c *console.Console) *cobra.Command {
	var expect uint64
	cmd := &cobra.Command{
		Use: "apply FILE", Short: "Make a file the new cluster document", Args: cobra.ExactArgs(1),
		Long:    "Shows the changes first. Passwords in the file may be plain text: keepone seals them before they leave this node, and in the file too.",
		Example: "keepone config show --document > cluster.toml\nkeepone config apply cluster.toml",
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		text, changes, err := showChanges(cmd.Context(), c, args[0])
		if err != nil {
			return err
		}
		if changes.Refused != "" {
			return fmt.Errorf("%w: the cluster document stays at version %d", console.ErrRefused, changes.Version)
		}
		var have core.Document
		if len(changes.Lines) == 0 && c.Query(cmd.Context(), op.MethodConfig, struct{}{}, &have) == nil && sameText(have.Text, text) {
			return nil // not even a comment changes
		}
		if len(changes.Lines) > 0 && c.IsTerminal() {
			if err := c.Confirm(cmd.Context(), "These changes apply to the whole cluster."); err != nil {
				return err
			}
		}
		if expect == 0 {
			expect = changes.Version // apply only the changes that were shown
		}
		var applied op.Changes
		request := op.Config{Text: text, File: args[0], Expect: expect}
		if err := c.CallAndFollow(cmd.Context(), op.MethodConfigApply, request, &applied); err != nil {
			return err
		}
		c.Printf("Done: the cluster document is version %d.\n", applied.Version)
		if console.HasPlainPassword(text) && c.Query(cmd.Context(), op.MethodConfig, struct{}{}, &have) == nil && have.Version == applied.Version {
			c.SealFile(args[0], text, have.Text)
		}
		return nil
	}
	cmd.Flags().Uint64Var(&expect, "expect", 0, "refuse if the cluster has another `version` of the document")
	return cmd
}

// sameText ignores line ends at the end of the documents, because editors add one.
func sameText(a, b string) bool { return strings.TrimRight(a, "\n") == strings.TrimRight(b, "\n") }

func configShowCommand(c *console.Console) *cobra.Command {
	var document bool
	cmd := &cobra.Command{
		Use: "show", Short: "Show every setting, defaults included",
		Long: "The output has no passwords, so `keepone config apply` refuses it. To change the document, edit the output of " +
			"`keepone config show --document` and apply that.",
		Example: "keepone config show\nkeepone config show --document > cluster.toml",
	}
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		var have core.Document
		if err := c.Query(cmd.Context(), op.MethodConfig, struct{}{}, &have); err != nil {
			return err
		}
		if document {
			fmt.Fprintln(c.Out, strings.TrimRight(have.Text, "\n")) // unchanged, so that it can be edited and applied
			return nil
		}
		spec, err := config.Parse(have.Text, config.Options{File: "cluster document", Sealed: true, Growing: true})
		if err != nil {
			return err
		}
		c.Printf("# Version %d, digest %s.\n%s", have.Version, have.Digest, config.EffectiveDocument(spec))
		return nil
	}
	cmd.Flags().BoolVar(&document, "document", false, "print the document as it was applied, with sealed passwords")
	return cmd
}
