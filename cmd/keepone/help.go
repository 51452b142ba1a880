package main

import (
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
)

// helpWidth is the width of a help text, in columns.
const helpWidth = 80

// helpText returns what --help prints: the purpose, the syntax, examples, subcommands and options.
func helpText(cmd *cobra.Command) string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s.\n", cmd.Short)
	for paragraph := range strings.SplitSeq(strings.TrimSpace(cmd.Long), "\n\n") {
		if paragraph != "" {
			fmt.Fprintf(&b, "\n%s\n", wrapParagraph(paragraph))
		}
	}
	fmt.Fprintf(&b, "\nUsage:\n  %s\n", cmd.UseLine())
	if cmd.HasExample() {
		fmt.Fprintf(&b, "\nExamples:\n%s\n", indent(cmd.Example))
	}
	writeSubcommands(&b, cmd)
	if cmd.HasAvailableLocalFlags() {
		fmt.Fprintf(&b, "\nOptions:\n%s", cmd.LocalFlags().FlagUsagesWrapped(helpWidth))
	}
	if cmd.HasAvailableInheritedFlags() {
		fmt.Fprintf(&b, "\nGlobal options:\n%s", cmd.InheritedFlags().FlagUsagesWrapped(helpWidth))
	}
	return b.String()
}

// wrapParagraph leaves lines that are indented as they are.
func wrapParagraph(text string) string {
	if strings.ContainsAny(text[:1], " \t") || strings.Contains(text, "\n\t") {
		return text
	}
	return terminal.Wrap(text, helpWidth)
}

func indent(text string) string { return "  " + strings.ReplaceAll(text, "\n", "\n  ") }

func writeSubcommands(w io.Writer, cmd *cobra.Command) {
	if !cmd.HasAvailableSubCommands() {
		return
	}
	groups := cmd.Groups()
	if len(groups) == 0 {
		groups = []*cobra.Group{{Title: "Commands:"}}
	}
	for _, group := range groups {
		fmt.Fprintf(w, "\n%s\n", group.Title)
		for _, sub := range cmd.Commands() {
			if sub.GroupID == group.ID && (sub.IsAvailableCommand() || sub.Name() == "help") {
				fmt.Fprintf(w, "  %-*s  %s\n", sub.NamePadding(), sub.Name(), sub.Short)
			}
		}
	}
}

func showHelp(cmd *cobra.Command, _ []string) error { return cmd.Help() }
