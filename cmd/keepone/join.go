package main

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/config"
	"github.com/keepone-ha/keepone/pkg/pki"
)

func (c *cli) joinCommand() *cobra.Command {
	var flags nodeFlags
	var servers []string
	var token, lineFile, answersFile string
	cmd := &cobra.Command{
		Use: "join [LINE]", Short: "Join this node to a cluster", Args: cobra.ArbitraryArgs,
		Long: "LINE is what `keepone node add` has printed on a member. The command finds out this node's settings, asks for what it can't find out, " +
			"and shows them before the cluster adds the node. It copies the configuration and the key of the Ceph client, and starts the node. " +
			"After an interruption, run the same command again.\n\n" +
			"With --server, the cluster document must have this node already. The command then asks for the token that `keepone node add NODE` has printed.\n\n" +
			"Without a terminal, the line or the token can come from standard input.",
		Example: "keepone join 10.0.0.1,10.1.0.1/7480/keepone1.…\nkeepone join --name n2 --server 10.0.0.1",
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		isOlderForm := len(servers) > 0 || flags.name != "" || len(flags.links) > 0 || token != ""
		switch hasLine := len(args) > 0 || lineFile != ""; {
		case hasLine && isOlderForm:
			return usageError(cmd, errors.New("give a line, or --server with --name, not both"))
		case !isOlderForm:
			return c.joinByLine(cmd, args, lineFile, answersFile)
		}
		node, created, err := flags.node(cmd, c.nodeFile, true)
		if err != nil {
			return err
		}
		members, err := memberAddresses(servers, node.Ports.API)
		if err != nil {
			return usageError(cmd, err)
		}
		secret, err := c.readToken(cmd.Context(), token)
		if err != nil {
			return usageError(cmd, err)
		}
		if len(node.Links) == 0 && !secret.Proven() {
			return usageError(cmd, errors.New("give --link: the cluster runs an older version, which does not send a node its links"))
		}
		if err := c.prepareDocumented(cmd.Context(), answersFile, &node, created, members, secret); err != nil {
			return err
		}
		return c.join(cmd, node, created, members, secret)
	}
	flags.add(cmd)
	cmd.Flags().StringArrayVar(&servers, "server", nil, "`address` of a member; repeat it to name others that may be tried")
	cmd.Flags().StringVar(&answersFile, "answers", "", "`file` with the answers, so that nothing is asked")
	cmd.Flags().StringVar(&lineFile, lineFileFlag, "", "`file` with the line of `keepone node add`")
	cmd.Flags().StringVar(&token, "token", "", "the `token`; other users of this machine can see it in the list of processes")
	return cmd
}

// joinByLine joins with the line that `keepone node add` has printed.
func (c *cli) joinByLine(cmd *cobra.Command, args []string, lineFile, answersFile string) error {
	invitation, token, err := c.readInvitation(cmd.Context(), args, lineFile)
	if err != nil {
		return usageError(cmd, err)
	}
	if token != "" {
		return usageError(cmd, errors.New("this is only a token: give --server ADDRESS of a member"))
	}
	if err := hideArguments(args); err != nil {
		return err
	}
	return c.joinInvited(cmd.Context(), invitation, answersFile)
}

// prepareDocumented checks and prepares this machine like a join with a line does. A cluster that does
// not describe itself is no reason to stop: the join names the cause.
func (c *cli) prepareDocumented(ctx context.Context, answersFile string, node *config.NodeFile, created bool, members []netip.AddrPort, token pki.Token) error {
	const limit = 10 * time.Second
	answers, err := c.newAnswers(answersFile, nodeKeys)
	if err != nil || !token.Proven() {
		return err
	}
	asking, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	cluster, err := api.AskCluster(asking, token, node.Name, members, nil)
	if err != nil {
		return nil
	}
	answers.warnOfClock(cluster.Clock)
	if own := cluster.Spec.Node(node.Name); own != nil {
		if err := answers.prepareMachine(ctx, *own, cluster.Spec); err != nil {
			return err
		}
		answers.useWatchdog(node, created)
	}
	return nil
}

func (c *cli) join(cmd *cobra.Command, node config.NodeFile, created bool, members []netip.AddrPort, token pki.Token) error {
	newcomer, err := pki.NewNewcomer(node.DataDir, node.Name, token)
	if errors.Is(err, pki.ErrExists) {
		return alreadyMemberError(node)
	}
	if err != nil {
		return err
	}
	if err := removeFirstDocument(node); err != nil {
		return err
	}
	local, err := localAddresses()
	if err != nil {
		return err
	}
	written := false
	write := func() error { // before the token is used: a full disk must not cost one
		newcomer.Request.Links = node.Links
		if !created {
			return nil
		}
		err := writeNodeFile(c.nodeFile, node)
		written = err == nil
		return err
	}
	newcomer.Links = func(document []netip.Addr) error {
		if err := resolveLinks(&node, document, local); err != nil {
			return err
		}
		return write()
	}
	if !token.Proven() { // an older cluster does not send the links
		err = write()
	}
	var answer pki.JoinAnswer
	if err == nil {
		answer, err = api.Join(cmd.Context(), newcomer, members, nil)
	}
	if err != nil {
		if written { // else a wrong name or link would prevent the next try
			err = errors.Join(err, os.Remove(c.nodeFile))
		}
		return err
	}
	if _, err := newcomer.Finish(node.DataDir, answer); err != nil {
		return fmt.Errorf("the cluster accepted this node, but its identity could not be stored here. Create another token and join again: %w", err)
	}
	c.printf("Done: %s is a member. Start it: %s\n", node.Name, startCommand)
	return nil
}

func (c *cli) readToken(ctx context.Context, text string) (pki.Token, error) {
	if text == "" {
		var err error
		if text, err = c.readSecret(ctx, "Token: "); err != nil {
			return pki.Token{}, fmt.Errorf("no token: %w. `keepone node add NODE` on a member creates one", err)
		}
	}
	token, err := pki.ParseToken(strings.TrimSpace(text))
	if err != nil {
		return token, fmt.Errorf("read token: %w", err)
	}
	return token, nil
}

// memberAddresses parses addresses, each with or without a port.
func memberAddresses(servers []string, port uint16) ([]netip.AddrPort, error) {
	if len(servers) == 0 {
		return nil, errors.New("give --server ADDRESS of a member")
	}
	var list []netip.AddrPort
	for _, text := range servers {
		if whole, err := netip.ParseAddrPort(text); err == nil {
			list = append(list, whole)
			continue
		}
		addr, err := netip.ParseAddr(text)
		if err != nil {
			return nil, fmt.Errorf("--server %s is not an IP address", text)
		}
		list = append(list, netip.AddrPortFrom(addr, port))
	}
	return list, nil
}
