package install

import (
	"context"
	"errors"

	"github.com/keepone-ha/keepone/pkg/admin/console"
)

// JoinOptions are the arguments and options of `keepone join`.
type JoinOptions struct {
	Answers string // file with the answers

	// For a join with the line of `keepone node add`. Without both it is read from standard input.
	Line     []string // in parts, if a terminal has broken it
	LineFile string

	// For a join with a token, of a node that the cluster document already lists.
	Node    NodeOptions
	Servers []string // addresses of members
	Token   string   // empty: it is read from standard input
}

// Join makes this node a member of a cluster. With a line it also describes the node and starts
// keepone. With a token it only prepares the machine and writes the node's files.
func Join(ctx context.Context, c *console.Console, o JoinOptions) error {
	byToken := len(o.Servers) > 0 || o.Node.Name != "" || len(o.Node.Links) > 0 || o.Token != ""
	switch hasLine := len(o.Line) > 0 || o.LineFile != ""; {
	case hasLine && byToken:
		return console.WrongUsage(errors.New("give a line, or --server with --name, not both"))
	case !byToken:
		return joinByLine(ctx, c, o)
	}
	node, created, err := o.Node.load(c.NodeFile, true)
	if err != nil {
		return err
	}
	members, err := memberAddresses(o.Servers, node.Ports.API)
	if err != nil {
		return console.WrongUsage(err)
	}
	token, err := readToken(ctx, c, o.Token)
	if err != nil {
		return console.WrongUsage(err)
	}
	if err := prepareDocumented(ctx, c, o.Answers, &node, created, members, token); err != nil {
		return err
	}
	return joinWithToken(ctx, c, node, created, members, token)
}

// joinByLine joins with the line that `keepone node add` has printed.
func joinByLine(ctx context.Context, c *console.Console, o JoinOptions) error {
	invitation, token, err := readInvitation(ctx, c, o.Line, o.LineFile)
	if err != nil {
		return console.WrongUsage(err)
	}
	if token != "" {
		return console.WrongUsage(errors.New("this is only a token: give --server ADDRESS of a member"))
	}
	if err := hideArguments(o.Line); err != nil {
		return err
	}
	return joinInvited(ctx, c, invitation, o.Answers)
}
