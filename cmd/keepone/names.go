package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/config"
	"github.com/keepone-ha/keepone/pkg/core"
)

// nameKind is a kind of name in the cluster document. A command declares that it takes such a name through its help:
// NODE or SERVICE in its Use line, `node` or `service` in the usage of a flag.
type nameKind string

const (
	nodeName    nameKind = "node"
	serviceName nameKind = "service"
	hostName    nameKind = "host" // a standalone host: see acceptsHosts
)

// acceptsHosts is the key of an annotation, for a command that accepts a standalone host wherever it takes a node.
const acceptsHosts = "accepts-hosts"

// acceptedKinds returns the kinds of names that cmd accepts for a placeholder. It returns nil if the placeholder stands
// for something else.
func acceptedKinds(cmd *cobra.Command, placeholder string) []nameKind {
	switch kind := nameKind(strings.ToLower(placeholder)); {
	case kind == nodeName && cmd.Annotations[acceptsHosts] != "":
		return []nameKind{nodeName, hostName}
	case kind == nodeName || kind == serviceName:
		return []nameKind{kind}
	}
	return nil
}

// argumentKinds returns the kinds of names that cmd accepts as its first argument.
func argumentKinds(cmd *cobra.Command) []nameKind {
	arguments := argumentsOf(cmd)
	if len(arguments) == 0 {
		return nil
	}
	return acceptedKinds(cmd, arguments[0])
}

// flagKinds returns the kinds of names that cmd accepts as the value of a flag.
func flagKinds(cmd *cobra.Command, flag *pflag.Flag) []nameKind {
	placeholder, _ := pflag.UnquoteUsage(flag)
	return acceptedKinds(cmd, placeholder)
}

// takesSeveralNames reports whether all arguments of cmd are names. Otherwise only the first one is.
func takesSeveralNames(cmd *cobra.Command) bool {
	return strings.Contains(cmd.Use, "NODE...") || strings.Contains(cmd.Use, "SERVICE...")
}

// addNameChecks makes cmd and its subcommands reject an unknown node or service before they prompt or change anything.
func addNameChecks(c *console.Console, cmd *cobra.Command) {
	for _, sub := range cmd.Commands() {
		addNameChecks(c, sub)
	}
	run := cmd.RunE
	if run == nil {
		return
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := checkKnownNames(c, cmd, args); err != nil {
			return err
		}
		return run(cmd, args)
	}
}

// addNameCompletions makes shells complete nodes and services for cmd and its subcommands.
func addNameCompletions(c *console.Console, cmd *cobra.Command) {
	for _, sub := range cmd.Commands() {
		addNameCompletions(c, sub)
	}
	switch kinds := argumentKinds(cmd); {
	case cmd.ValidArgsFunction != nil: // the command has its own completion
	case kinds != nil && takesSeveralNames(cmd):
		cmd.ValidArgsFunction = complete(c, clusterNames(kinds...))
	case kinds != nil:
		cmd.ValidArgsFunction = completeArguments(c, clusterNames(kinds...))
	case !strings.Contains(cmd.Use, "FILE"):
		cmd.ValidArgsFunction = cobra.NoFileCompletions
	}
	cmd.LocalNonPersistentFlags().VisitAll(func(flag *pflag.Flag) {
		if kinds := flagKinds(cmd, flag); kinds != nil {
			completeFlag(cmd, flag.Name, complete(c, clusterNames(kinds...)))
		}
	})
}

// typedName is a name on the command line, with the kinds that it may have.
type typedName struct {
	name  string
	kinds []nameKind
}

// typedNames returns the nodes and services in the arguments and flags of a command.
func typedNames(cmd *cobra.Command, args []string) []typedName {
	var typed []typedName
	if kinds := argumentKinds(cmd); kinds != nil {
		if len(args) > 1 && !takesSeveralNames(cmd) {
			args = args[:1] // a snapshot, or a command for the container, follows
		}
		for _, name := range args {
			typed = append(typed, typedName{name, kinds})
		}
	}
	cmd.Flags().Visit(func(flag *pflag.Flag) {
		if kinds := flagKinds(cmd, flag); kinds != nil {
			typed = append(typed, typedName{flag.Value.String(), kinds})
		}
	})
	return typed
}

// checkKnownNames returns a usage error for a name that is not in the cluster document.
func checkKnownNames(c *console.Console, cmd *cobra.Command, args []string) error {
	typed := typedNames(cmd, args)
	// I7: `service stop --local` must work without a cluster.
	if len(typed) == 0 || cmd.Flags().Changed("local") {
		return nil
	}
	names, err := fetchNames(cmd.Context(), c)
	if errors.Is(err, rpc.ErrNoDaemon) || errors.Is(err, rpc.ErrNoAccess) {
		return err
	}
	if err != nil {
		return nil // keeponed checks the names too
	}
	for _, t := range typed {
		if known := names.of(t.kinds); !slices.Contains(known, t.name) {
			err := fmt.Errorf("there is no %s %q. Known names: %s", t.kinds[0], t.name, cmp.Or(strings.Join(known, ", "), "none"))
			return console.WrongUsage(withSuggestion(cmd, t.name, err))
		}
	}
	return nil
}

// namesByKind contains the names in a cluster document.
type namesByKind map[nameKind][]string

func (n namesByKind) of(kinds []nameKind) []string {
	var names []string
	for _, kind := range kinds {
		names = append(names, n[kind]...)
	}
	return names
}

// namesTimeout can be short, because keeponed reads the names from its own copy of the cluster document.
const namesTimeout = time.Second

func fetchNames(ctx context.Context, c *console.Console) (namesByKind, error) {
	ctx, cancel := context.WithTimeout(ctx, namesTimeout)
	defer cancel()
	var document core.Document
	if err := c.Daemon.Call(ctx, api.MethodConfig, struct{}{}, nil, &document); err != nil {
		return nil, err
	}
	spec, err := config.Parse(document.Text, config.Options{File: "cluster document", Growing: true})
	if err != nil {
		return nil, err
	}
	names := namesByKind{}
	for _, node := range spec.Nodes {
		names[nodeName] = append(names[nodeName], string(node.Name))
	}
	for _, host := range spec.Hosts {
		names[hostName] = append(names[hostName], string(host.Name))
	}
	for _, service := range spec.Services {
		names[serviceName] = append(names[serviceName], string(service.Name))
	}
	return names, nil
}
