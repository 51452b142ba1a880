package main

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/keepone-ha/keepone/pkg/base/program"
)

// errNotQuorate means that corosync has no quorum or does not respond.
var errNotQuorate = errors.New("corosync is not quorate on this node")

// corosyncQuorate returns nil if this node's corosync is quorate. It parses the tool's output, because the meaning
// of the exit code differs between versions.
func corosyncQuorate(ctx context.Context) error {
	out, err := program.Run(ctx, "corosync-quorumtool", "-s")
	if quorate(string(out)) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("%w: %w", errNotQuorate, err)
	}
	return errNotQuorate
}

// quorate reads the output of `corosync-quorumtool -s`: it must have exactly one line "Quorate:",
// with Yes.
func quorate(text string) bool {
	yes, no := 0, 0
	for line := range strings.Lines(text) {
		value, ok := strings.CutPrefix(line, "Quorate:")
		switch {
		case !ok:
		case strings.TrimSpace(value) == "Yes":
			yes++
		default:
			no++
		}
	}
	return yes == 1 && no == 0
}

// corosyncHosts returns the names in corosync's node list, which Pacemaker uses too. It returns none if corosync
// does not respond.
func corosyncHosts(ctx context.Context) []string {
	out, _ := program.Run(ctx, "corosync-cmapctl", "nodelist.")
	return hostNames(string(out))
}

// hostNames reads lines such as "nodelist.node.0.name (str) = n1.example.org".
func hostNames(text string) []string {
	var hosts []string
	for line := range strings.Lines(text) {
		key, host, ok := strings.Cut(strings.TrimSpace(line), " = ")
		if ok && strings.HasPrefix(key, "nodelist.node.") && strings.HasSuffix(key, ".name (str)") {
			hosts = append(hosts, host)
		}
	}
	return hosts
}
