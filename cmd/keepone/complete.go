package main

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
	"github.com/keepone-ha/keepone/pkg/volume"
	"github.com/keepone-ha/keepone/pkg/web"
)

// completionTimeout is short because the shell blocks meanwhile. keeponed waits up to 1.5 s for its leader.
const completionTimeout = 3 * time.Second

// candidates returns the values that the next argument, or a flag, can have. args are the arguments typed so far.
type candidates func(ctx context.Context, c *console.Console, args []string) ([]cobra.Completion, error)

// complete returns a completion that offers the candidates with the typed prefix. It offers nothing and prints nothing
// if keeponed does not respond.
func complete(c *console.Console, list candidates) cobra.CompletionFunc {
	return func(cmd *cobra.Command, args []string, prefix string) ([]cobra.Completion, cobra.ShellCompDirective) {
		c.Err = io.Discard
		ctx, cancel := context.WithTimeout(cmd.Context(), completionTimeout)
		defer cancel()
		all, err := list(ctx, c, args)
		if err != nil {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		var offered []cobra.Completion
		for _, candidate := range all {
			if strings.HasPrefix(candidate, prefix) {
				// The shell reads one candidate per line, and prints it on the terminal.
				offered = append(offered, terminal.Printable(strings.ReplaceAll(candidate, "\n", " ")))
			}
		}
		return offered, cobra.ShellCompDirectiveNoFileComp
	}
}

// completeArguments is complete with one list of candidates for each positional argument.
func completeArguments(c *console.Console, lists ...candidates) cobra.CompletionFunc {
	return complete(c, func(ctx context.Context, c *console.Console, args []string) ([]cobra.Completion, error) {
		if len(args) >= len(lists) {
			return nil, nil
		}
		return lists[len(args)](ctx, c, args)
	})
}

// completeFlag sets the completion of a flag. It panics if cmd lacks the flag, or if the flag already has a completion.
func completeFlag(cmd *cobra.Command, name string, completion cobra.CompletionFunc) {
	if err := cmd.RegisterFlagCompletionFunc(name, completion); err != nil {
		panic(err)
	}
}

// oneOf returns a completion with fixed values.
func oneOf(values ...string) cobra.CompletionFunc {
	return cobra.FixedCompletions(values, cobra.ShellCompDirectiveNoFileComp)
}

// clusterNames lists the names of these kinds in the cluster document, except those that are already among the arguments.
func clusterNames(kinds ...nameKind) candidates {
	return func(ctx context.Context, c *console.Console, args []string) ([]cobra.Completion, error) {
		names, err := fetchNames(ctx, c)
		isTyped := func(name string) bool { return slices.Contains(args, name) }
		return slices.DeleteFunc(names.of(kinds), isTyped), err
	}
}

// mutableProblems lists the IDs that `keepone mute` accepts.
func mutableProblems(ctx context.Context, c *console.Console, _ []string) ([]cobra.Completion, error) {
	status, err := fetchStatus(ctx, c)
	var ids []cobra.Completion
	for _, card := range status.Cards {
		if card.CanBeMuted() {
			ids = append(ids, cobra.CompletionWithDesc(card.ID, card.Title))
		}
	}
	return ids, err
}

// mutedProblems lists the IDs that `keepone unmute` accepts.
func mutedProblems(ctx context.Context, c *console.Console, _ []string) ([]cobra.Completion, error) {
	snapshot, err := c.Snapshot(ctx)
	if err != nil {
		return nil, err
	}
	return slices.Sorted(maps.Keys(status.Mutes(&snapshot.State, snapshot.Facts.Now))), nil
}

// eventIDs lists the newest events of the history.
func eventIDs(ctx context.Context, c *console.Console, _ []string) ([]cobra.Completion, error) {
	history, err := fetchHistory(ctx, c, "", defaultHistoryEvents)
	var ids []cobra.Completion
	for _, event := range history.Events {
		ids = append(ids, cobra.CompletionWithDesc(strconv.FormatUint(event.ID, 10), fmt.Sprintf("%s, %s", event.Kind, terminal.LocalTime(event.At))))
	}
	return ids, err
}

func fenceIDs(ctx context.Context, c *console.Console, _ []string) ([]cobra.Completion, error) {
	list, err := fetchFences(ctx, c)
	var ids []cobra.Completion
	for _, fence := range list.Fences {
		ids = append(ids, cobra.CompletionWithDesc(strconv.FormatUint(fence.ID, 10), fmt.Sprintf("%s, %s", fence.Node, fence.State)))
	}
	return ids, err
}

func notifyTargets(ctx context.Context, c *console.Console, _ []string) ([]cobra.Completion, error) {
	snapshot, err := c.Snapshot(ctx)
	var names []cobra.Completion
	for _, target := range snapshot.State.Spec.Notify {
		names = append(names, target.Name)
	}
	return names, err
}

func tokenNames(ctx context.Context, c *console.Console, _ []string) ([]cobra.Completion, error) {
	var found web.Tokens
	err := c.Query(ctx, web.MethodListTokens, struct{}{}, &found)
	var names []cobra.Completion
	for _, token := range found.Tokens {
		names = append(names, token.Name)
	}
	return names, err
}

// snapshotNames lists the snapshots of the service in the first argument.
func snapshotNames(ctx context.Context, c *console.Console, args []string) ([]cobra.Completion, error) {
	return listSnapshotNames(ctx, c, args, false)
}

// ownSnapshotNames is snapshotNames for the snapshots that keepone has taken. It can't remove others.
func ownSnapshotNames(ctx context.Context, c *console.Console, args []string) ([]cobra.Completion, error) {
	return listSnapshotNames(ctx, c, args, true)
}

func listSnapshotNames(ctx context.Context, c *console.Console, args []string, onlyOwn bool) ([]cobra.Completion, error) {
	if len(args) == 0 {
		return nil, nil
	}
	var found volume.Snapshots
	err := c.Query(ctx, volume.MethodListSnapshots, volume.SnapshotRequest{Service: core.ServiceName(args[0])}, &found)
	var names []cobra.Completion
	for _, snapshot := range found.All {
		if snapshot.Own || !onlyOwn {
			names = append(names, snapshot.Name)
		}
	}
	return names, err
}
