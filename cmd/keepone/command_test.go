package main

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/admin/console/consoletest"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
)

// walkCommands calls visit for cmd and all commands below it.
func walkCommands(cmd *cobra.Command, visit func(*cobra.Command)) {
	visit(cmd)
	for _, sub := range cmd.Commands() {
		walkCommands(sub, visit)
	}
}

// largeCluster reports more services, events and failed checks than fit on a screen.
type largeCluster struct{}

func (largeCluster) Call(_ context.Context, _ string, _ any, _ func(json.RawMessage), response any) error {
	var specs, services, events, checks []string
	for i := range 35 {
		specs = append(specs, fmt.Sprintf(`{"Name": "s%d"}`, i))
		services = append(services, fmt.Sprintf(`"s%d": {"Name": "s%[1]d"}`, i))
		events = append(events, fmt.Sprintf(`{"ID": %d, "Kind": "config", "Reason": "change %[1]d"}`, i+1))
		checks = append(checks, fmt.Sprintf(`{"Node": "n%d", "What": "check %[1]d", "Words": "failure %[1]d"}`, i))
	}
	text := fmt.Sprintf(`{"State": {"Spec": {"Cluster": "demo", "Services": [%s]}, "Services": {%s}, "History": [%s]},
		"Facts": {"Quorum": true}, "Checks": [%s]}`,
		strings.Join(specs, ","), strings.Join(services, ","), strings.Join(events, ","), strings.Join(checks, ","))
	return json.Unmarshal([]byte(text), response)
}

func runOnLargeCluster(ctx context.Context, out io.Writer, args ...string) {
	c := console.New(strings.NewReader(""), out, io.Discard)
	c.Daemon = largeCluster{}
	run(ctx, c, args)
}

func TestOnlyTerminalOutputIsShortened(t *testing.T) {
	for _, command := range []string{"status", "history", "doctor"} {
		var piped, all bytes.Buffer
		runOnLargeCluster(t.Context(), &piped, command)
		runOnLargeCluster(t.Context(), &all, command, "--all")
		if piped.String() != all.String() || strings.Count(piped.String(), "\n") <= terminal.Screen {
			t.Errorf("%s prints to a pipe:\n%s\nand with --all:\n%s", command, &piped, &all)
		}

		person, program := consoletest.OpenTerminal(t)
		go func() {
			runOnLargeCluster(t.Context(), program, command)
			_ = program.Close()
		}()
		shown, _ := io.ReadAll(person) // fails with EIO when the other end is closed
		if lines := bytes.Count(shown, []byte("\n")); lines == 0 || lines > terminal.Screen {
			t.Errorf("%s prints %d lines to a terminal:\n%s", command, lines, shown)
		}
	}
}

// TestWatchFitsOnTheTerminal checks that --watch, which buffers each page, still uses the terminal's style.
func TestWatchFitsOnTheTerminal(t *testing.T) {
	t.Setenv("TERM", "xterm")
	t.Setenv("NO_COLOR", "")
	person, program := consoletest.OpenTerminal(t)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	go func() {
		runOnLargeCluster(ctx, program, "status", "--watch")
		_ = program.Close()
	}()
	var pages, lines int
	for scanner := bufio.NewScanner(person); scanner.Scan(); {
		pages += strings.Count(scanner.Text(), "\x1b[2J")
		if pages == 1 {
			lines++
		} else {
			cancel()
		}
	}
	if lines == 0 || lines > terminal.Screen {
		t.Errorf("the first page has %d lines", lines)
	}
}

func TestEveryDurationFlagAcceptsDays(t *testing.T) {
	found := 0
	walkCommands(rootCommand(&console.Console{}), func(cmd *cobra.Command) {
		cmd.LocalFlags().VisitAll(func(flag *pflag.Flag) {
			if flag.Value.Type() != "duration" {
				return
			}
			found++
			if err := flag.Value.Set("1d12h"); err != nil || flag.Value.String() != "1d12h" {
				t.Errorf("%s --%s 1d12h: %s, %v", cmd.CommandPath(), flag.Name, flag.Value, err)
			}
		})
	})
	if found < 8 {
		t.Errorf("only %d duration flags found", found)
	}
}

func TestLikelyFlagsExist(t *testing.T) {
	walkCommands(rootCommand(&console.Console{}), func(cmd *cobra.Command) {
		if name := cmd.Annotations[likelyFlag]; name != "" && cmd.Flags().Lookup(name) == nil {
			t.Errorf("%s suggests --%s, which it does not have", cmd.CommandPath(), name)
		}
	})
}
