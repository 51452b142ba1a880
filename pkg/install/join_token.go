package install

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/cluster/pki"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/config"
	"github.com/keepone-ha/keepone/pkg/install/dialogue"
	"github.com/keepone-ha/keepone/pkg/install/machine"
)

// prepareDocumented checks and prepares this machine as a join with a line does. It ignores a cluster that does
// not describe itself, because the join then reports the cause.
func prepareDocumented(ctx context.Context, c *console.Console, answersFile string, node *config.NodeFile, created bool, members []netip.AddrPort, token pki.Token) error {
	const limit = 10 * time.Second
	answers, err := dialogue.New(c, answersFile, machine.Keys)
	if err != nil {
		return err
	}
	asking, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	cluster, err := rpc.AskCluster(asking, token, node.Name, members, nil)
	if err != nil {
		return nil
	}
	here := machine.New(answers)
	here.WarnOfClock(cluster.Clock)
	if own := cluster.Spec.Node(node.Name); own != nil {
		if err := here.Prepare(ctx, *own, cluster.Spec); err != nil {
			return err
		}
		here.UseWatchdog(node, created)
	}
	reportMemberKey(ctx, c, *node, cluster.Spec)
	return nil
}

func joinWithToken(ctx context.Context, c *console.Console, node config.NodeFile, created bool, members []netip.AddrPort, token pki.Token) error {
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
	local, err := machine.LocalAddresses()
	if err != nil {
		return err
	}
	written := false
	// The node file is written before the token is used, so that a full disk does not waste it.
	newcomer.Links = func(document []netip.Addr) error {
		if err := resolveLinks(&node, document, local); err != nil {
			return err
		}
		newcomer.Request.Links = node.Links
		if err := checkPortIsFree(ctx, node); err != nil {
			return err
		}
		if !created {
			return nil
		}
		err := writeNodeFile(c.NodeFile, node)
		written = err == nil
		return err
	}
	answer, err := rpc.Join(ctx, newcomer, members, nil)
	if err != nil {
		if written { // else a wrong name or link would prevent the next try
			err = errors.Join(err, os.Remove(c.NodeFile))
		}
		return err
	}
	if _, err := newcomer.Finish(node.DataDir, answer); err != nil {
		return fmt.Errorf("the cluster accepted this node, but its identity could not be stored here. Create another token and join again: %w", err)
	}
	c.Printf("Done: %s is a member. Start it: %s\n", node.Name, StartCommand)
	return nil
}

func readToken(ctx context.Context, c *console.Console, text string) (pki.Token, error) {
	if text == "" {
		var err error
		if text, err = c.ReadSecret(ctx, "Token: "); err != nil {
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
