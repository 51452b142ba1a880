package main

import (
	"bytes"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/test/released"
)

// placeholders are the types that an option's value may have in the help.
var placeholders = []string{
	"address", "count", "directory", "duration", "file", "format", "host", "name", "node", "number", "program", "service", "size", "style", "time", "token", "user", "version",
}

// TestHelp: the help of each command has an example, a type for each option's value, and lines of
// at most 80 columns.
func TestHelp(t *testing.T) {
	root := rootCommand(&console.Console{})
	root.InitDefaultCompletionCmd()
	var check func(cmd *cobra.Command)
	check = func(cmd *cobra.Command) {
		path := strings.Fields(cmd.CommandPath())[1:]
		var out bytes.Buffer
		c := console.New(strings.NewReader(""), &out, &out)
		if code := run(t.Context(), c, append(path, "--help")); code != console.ExitDone {
			t.Errorf("%v --help ends with %d", path, code)
		}
		for line := range strings.Lines(out.String()) {
			if n := utf8.RuneCountInString(strings.TrimSuffix(line, "\n")); n > helpWidth {
				t.Errorf("%v --help has a line of %d columns: %s", path, n, line)
			}
		}
		if len(path) == 0 || path[0] != "completion" { // cobra's own command
			if !strings.Contains(out.String(), "\nExamples:\n  ") {
				t.Errorf("%v --help has no example", path)
			}
			cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
				if kind, _ := pflag.UnquoteUsage(f); f.Value.Type() != "bool" && !slices.Contains(placeholders, kind) {
					t.Errorf("%v: the value of --%s has the type %q", path, f.Name, kind)
				}
			})
		}
		for _, sub := range cmd.Commands() {
			check(sub)
		}
	}
	check(root)
}

// TestReleasedCommands keeps the commands and flags of the first release.
func TestReleasedCommands(t *testing.T) {
	released.Want(t, "testdata/released.txt", commandLines(rootCommand(&console.Console{})))
}

// commandLines lists a command, its flags and its subcommands: "keepone drain --for duration".
func commandLines(cmd *cobra.Command) []string {
	lines := []string{cmd.CommandPath()}
	add := func(f *pflag.Flag) {
		lines = append(lines, cmd.CommandPath()+" --"+f.Name+" "+f.Value.Type())
		if f.Shorthand != "" {
			lines = append(lines, cmd.CommandPath()+" -"+f.Shorthand+" = --"+f.Name)
		}
	}
	cmd.LocalFlags().VisitAll(add)
	for _, sub := range cmd.Commands() {
		lines = append(lines, commandLines(sub)...)
	}
	return lines
}
