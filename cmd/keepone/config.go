package main

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/phrase"
	"github.com/keepone-ha/keepone/pkg/config"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/install"
)

func configCommand(c *console.Console) *cobra.Command {
	return commandGroup("config", "Show, check and change the cluster document", "keepone config show\nkeepone config edit",
		configCheckCommand(c), configDiffCommand(c), configApplyCommand(c), configEditCommand(c), configShowCommand(c))
}

func configCheckCommand(c *console.Console) *cobra.Command {
	var isNodeFile, isAnswers bool
	cmd := &cobra.Command{
		Use: "check FILE", Short: "Validate a file, without contacting a cluster", Args: cobra.ExactArgs(1),
		Example: "keepone config check cluster.toml\nkeepone config check --node /etc/keepone/node.toml\nkeepone config check --answers answers.toml",
	}
	cmd.Flags().BoolVar(&isNodeFile, "node", false, "the file is a node file")
	cmd.Flags().BoolVar(&isAnswers, "answers", false, "the file has answers for init, join or adopt")
	cmd.MarkFlagsMutuallyExclusive("node", "answers")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		summary, err := untilInterrupted(cmd.Context(), func() (string, error) {
			switch {
			case isNodeFile:
				node, err := install.CheckNodeFile(args[0])
				return "node " + string(node.Name), err
			case isAnswers:
				keys, err := install.CheckAnswers(c, args[0])
				return phrase.Count(len(keys), "answer") + ". The command that uses them checks their values", err
			}
			_, spec, err := install.CheckDocument(cmd.Context(), c, args[0])
			return fmt.Sprintf("cluster %s, %s, %s", spec.Cluster, phrase.Count(len(spec.Nodes), "node"), phrase.Count(len(spec.Services), "service")), err
		})
		if err != nil {
			return err
		}
		c.Printf("%s is valid: %s.\n", args[0], summary)
		return nil
	}
	return cmd
}

var errReadInterrupted = errors.New("interrupted while reading the cluster document")

// untilInterrupted returns the result of read, or an error as soon as ctx is canceled. Neither reading a pipe nor parsing
// can be canceled, so read then continues until the process exits.
func untilInterrupted[T any](ctx context.Context, read func() (T, error)) (T, error) {
	type result struct {
		value T
		err   error
	}
	done := make(chan result, 1)
	go func() {
		value, err := read()
		done <- result{value, err}
	}()
	select {
	case r := <-done:
		return r.value, r.err
	case <-ctx.Done():
		var none T
		return none, errReadInterrupted
	}
}

func configDiffCommand(c *console.Console) *cobra.Command {
	return &cobra.Command{
		Use: "diff FILE", Short: "Show what a file would change, and when it takes effect", Args: cobra.ExactArgs(1), Example: "keepone config diff cluster.toml",
		RunE: func(cmd *cobra.Command, args []string) error {
			_, changes, err := checkChanges(cmd.Context(), c, args[0])
			if err != nil {
				return err
			}
			printChanges(c, changes)
			return nil
		},
	}
}

// checkChanges validates the document in a file, and returns its text and what it would change.
func checkChanges(ctx context.Context, c *console.Console, path string) (string, api.Changes, error) {
	text, err := untilInterrupted(ctx, func() (string, error) {
		text, _, err := c.ReadNewDocument(ctx, path)
		return text, err
	})
	if err != nil {
		return "", api.Changes{}, err
	}
	var changes api.Changes
	if err := c.Query(ctx, api.MethodConfigCheck, api.Config{Text: text, File: path}, &changes); err != nil {
		return "", api.Changes{}, err
	}
	return text, changes, nil
}

func printChanges(c *console.Console, changes api.Changes) {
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
}

func configApplyCommand(c *console.Console) *cobra.Command {
	var expect uint64
	cmd := &cobra.Command{
		Use: "apply FILE", Short: "Replace the cluster document with a file", Args: cobra.ExactArgs(1),
		Long: "Shows the changes, and asks for confirmation in a terminal. The file may contain plain-text passwords. " +
			"keepone seals (encrypts) them before they leave this node, and then replaces them in the file too.",
		Example: "keepone config show --document > cluster.toml\nkeepone config apply cluster.toml",
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		text, changes, err := checkChanges(cmd.Context(), c, args[0])
		if err != nil {
			return err
		}
		printChanges(c, changes)
		if changes.Refused != "" {
			return fmt.Errorf("%w: the cluster document stays at version %d", console.ErrRefused, changes.Version)
		}
		var have core.Document
		if len(changes.Lines) == 0 && c.Query(cmd.Context(), api.MethodConfig, struct{}{}, &have) == nil && sameText(have.Text, text) {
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
		version, err := applyDocument(cmd.Context(), c, api.Config{Text: text, File: args[0], Expect: expect})
		if err != nil {
			return err
		}
		if console.HasPlainPassword(text) && c.Query(cmd.Context(), api.MethodConfig, struct{}{}, &have) == nil && have.Version == version {
			c.SealFile(args[0], text, have.Text)
		}
		return nil
	}
	cmd.Flags().Uint64Var(&expect, "expect", 0, "apply only if the current document has this `version`")
	return cmd
}

// applyDocument replaces the cluster document, and returns its new version.
func applyDocument(ctx context.Context, c *console.Console, request api.Config) (uint64, error) {
	var applied api.Changes
	if err := c.CallAndFollow(ctx, api.MethodConfigApply, request, &applied); err != nil {
		return 0, err
	}
	c.Printf("Done: the cluster document is version %d.\n", applied.Version)
	return applied.Version, nil
}

// sameText reports whether two documents are equal except for trailing newlines, which editors add.
func sameText(a, b string) bool { return strings.TrimRight(a, "\n") == strings.TrimRight(b, "\n") }

func configShowCommand(c *console.Console) *cobra.Command {
	var document bool
	cmd := &cobra.Command{
		Use: "show", Short: "Show every setting, including defaults",
		Long: "Passwords are hidden in the output, so it can't be applied. To change the document, run `keepone config edit`, " +
			"or edit the output of `keepone config show --document` and apply that.",
		Example: "keepone config show\nkeepone config show --document > cluster.toml",
	}
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		var have core.Document
		if err := c.Query(cmd.Context(), api.MethodConfig, struct{}{}, &have); err != nil {
			return err
		}
		if document {
			fmt.Fprintln(c.Out, strings.TrimRight(have.Text, "\n")) // unchanged, so that it can be edited and applied
			return nil
		}
		spec, err := c.EffectiveSpec(cmd.Context(), have.Text)
		if err != nil {
			return err
		}
		c.Printf("# Version %d, digest %s.\n%s", have.Version, have.Digest, config.EffectiveDocument(spec))
		return nil
	}
	cmd.Flags().BoolVar(&document, "document", false, "print the document as it was applied, with sealed passwords")
	return cmd
}
