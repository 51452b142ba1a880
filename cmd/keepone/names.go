package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/keepone-ha/keepone/pkg/cluster/api"
	"github.com/keepone-ha/keepone/pkg/cluster/config"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/operate/console"
	"github.com/keepone-ha/keepone/pkg/operate/op"
)

// The names that commands take. An argument is written NODE in the usage, the value of an option
// `node`.
const (
	nodeArgument    = "NODE"
	serviceArgument = "SERVICE"
	hostName        = "HOST" // of a [[host]]: only in the place of a node
)

// hostsToo is the annotation of a command whose NODE may also be a host that does not run keepone.
const hostsToo = "hosts"

// namesFor returns the names that the arguments of a command may have.
func namesFor(cmd *cobra.Command, kind string, have map[string][]string) []string {
	if kind == nodeArgument && cmd.Annotations[hostsToo] != "" {
		return slices.Concat(have[kind], have[hostName])
	}
	return have[kind]
}

// addNameChecks makes cmd and its subcommands refuse a node or service that the cluster does not
// have, before they ask or do anything. It also makes shells complete these names.
func addNameChecks(c *console.Console, cmd *cobra.Command) {
	for _, sub := range cmd.Commands() {
		addNameChecks(c, sub)
	}
	kind := nameArgument(cmd)
	switch {
	case kind != "":
		several := strings.Contains(cmd.Use, "...") && !strings.Contains(cmd.Use, " -- ")
		cmd.ValidArgsFunction = completeNames(c, kind, func(args []string) bool { return several || len(args) == 0 })
	case !strings.Contains(cmd.Use, "FILE"):
		cmd.ValidArgsFunction = cobra.NoFileCompletions
	}
	kindOfFlag := map[string]string{}
	cmd.LocalNonPersistentFlags().VisitAll(func(f *pflag.Flag) {
		name, _ := pflag.UnquoteUsage(f)
		if kind := strings.ToUpper(name); kind == nodeArgument || kind == serviceArgument {
			kindOfFlag[f.Name] = kind
			// It only fails for an unknown flag.
			_ = cmd.RegisterFlagCompletionFunc(f.Name, completeNames(c, kind, func([]string) bool { return true }))
		}
	})
	run := cmd.RunE
	if kind == "" && len(kindOfFlag) == 0 || run == nil {
		return
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := checkKnownNames(c, cmd, kind, args, kindOfFlag); err != nil {
			return err
		}
		return run(cmd, args)
	}
}

// nameArgument returns whether the command's arguments are nodes or services. It returns "" if they
// are neither.
func nameArgument(cmd *cobra.Command) string {
	words := strings.Fields(cmd.Use)
	for i, word := range words {
		word = strings.TrimSuffix(strings.Trim(word, "[]"), "...")
		if (word == nodeArgument || word == serviceArgument) && !strings.HasPrefix(words[i-1], "--") {
			return word
		}
	}
	return ""
}

// checkKnownNames returns a usage error for a name that is not in the cluster document. It does not
// check the arguments of `service stop --local`, which must work without a cluster (I7).
func checkKnownNames(c *console.Console, cmd *cobra.Command, kind string, args []string, kindOfFlag map[string]string) error {
	if dash := cmd.ArgsLenAtDash(); dash > 0 && strings.Contains(cmd.Use, " -- ") {
		args = args[:dash] // a command for a container follows
	}
	wanted := map[string][]string{}
	if kind != "" && len(args) > 0 {
		named := args[:1] // what follows is something else, such as a snapshot
		if strings.Contains(cmd.Use, "...") {
			named = args
		}
		wanted[kind] = append(wanted[kind], named...)
	}
	for flag, kind := range kindOfFlag {
		if f := cmd.Flags().Lookup(flag); f.Changed {
			wanted[kind] = append(wanted[kind], f.Value.String())
		}
	}
	local := cmd.Flags().Lookup("local")
	if len(wanted[nodeArgument])+len(wanted[serviceArgument]) == 0 || local != nil && local.Changed {
		return nil
	}
	have, err := fetchNames(cmd.Context(), c)
	if errors.Is(err, api.ErrNoDaemon) || errors.Is(err, api.ErrNoAccess) {
		return err
	}
	if err != nil {
		return nil // the daemon checks them too
	}
	for _, kind := range []string{nodeArgument, serviceArgument} {
		for _, name := range wanted[kind] {
			if known := namesFor(cmd, kind, have); !slices.Contains(known, name) {
				err := fmt.Errorf("there is no %s %q, the cluster has %s", strings.ToLower(kind), name, listOrNone(known))
				return console.WrongUsage(withSuggestion(cmd, []string{name}, err))
			}
		}
	}
	return nil
}

func listOrNone(names []string) string {
	if len(names) == 0 {
		return "none"
	}
	return strings.Join(names, ", ")
}

// namesTimeout is short because a shell waits for completions. keeponed has the names on its own
// node.
const namesTimeout = time.Second

// fetchNames returns the names in the cluster document, by kind.
func fetchNames(ctx context.Context, c *console.Console) (map[string][]string, error) {
	ctx, cancel := context.WithTimeout(ctx, namesTimeout)
	defer cancel()
	var have core.Document
	if err := c.Daemon.Call(ctx, op.MethodConfig, struct{}{}, nil, &have); err != nil {
		return nil, err
	}
	spec, err := config.Parse(have.Text, config.Options{File: "cluster document", Growing: true})
	if err != nil {
		return nil, err
	}
	names := map[string][]string{}
	for _, node := range spec.Nodes {
		names[nodeArgument] = append(names[nodeArgument], string(node.Name))
	}
	for _, host := range spec.Hosts {
		names[hostName] = append(names[hostName], string(host.Name))
	}
	for _, service := range spec.Services {
		names[serviceArgument] = append(names[serviceArgument], string(service.Name))
	}
	return names, nil
}

// completeNames returns a completion that offers the names that args do not have yet, if another
// one is wanted. If keeponed does not answer, it offers none and prints nothing.
func completeNames(c *console.Console, kind string, wanted func(args []string) bool) cobra.CompletionFunc {
	return func(cmd *cobra.Command, args []string, begun string) ([]cobra.Completion, cobra.ShellCompDirective) {
		if !wanted(args) {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		c.Err = io.Discard
		names, _ := fetchNames(cmd.Context(), c)
		offered := slices.DeleteFunc(namesFor(cmd, kind, names), func(name string) bool {
			return !strings.HasPrefix(name, begun) || slices.Contains(args, name)
		})
		return offered, cobra.ShellCompDirectiveNoFileComp
	}
}
