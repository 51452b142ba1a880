package install

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/base/atomicfile"
	"github.com/keepone-ha/keepone/pkg/base/phrase"
	"github.com/keepone-ha/keepone/pkg/cluster/pki"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/config"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/install/dialogue"
	"github.com/keepone-ha/keepone/pkg/install/machine"
)

// newMember is a node that joins with a line of `keepone node add`.
type newMember struct {
	file    config.NodeFile
	created bool           // the node file has yet to be written
	section *core.NodeSpec // nil if the cluster document lists the node
	timing  core.Timing    // of the cluster
}

// joinInvited makes this node a member. After an interruption at any point the same line continues.
func joinInvited(ctx context.Context, c *console.Console, invitation pki.Invitation, answersFile string) error {
	answers, err := dialogue.New(c, answersFile, machine.Keys)
	if err != nil {
		return err
	}
	file, err := config.LoadNode(c.NodeFile)
	created := errors.Is(err, fs.ErrNotExist)
	if created {
		file, err = config.DefaultNode(), nil
	}
	if err != nil {
		return err
	}
	if id, err := pki.Load(file.DataDir); err == nil {
		if !id.Issued(invitation.Token) {
			return alreadyMemberError(file)
		}
		c.Printf("%s is already a member.\n", id.Name)
		return startMember(ctx, c, id.Name)
	}
	members := make([]netip.AddrPort, len(invitation.Members))
	for i, address := range invitation.Members {
		members[i] = netip.AddrPortFrom(address, invitation.Port)
	}
	cluster, err := rpc.AskCluster(ctx, invitation.Token, "", members, nil)
	if err != nil {
		return err
	}
	here := machine.New(answers)
	here.WarnOfClock(cluster.Clock)
	node, err := describeMember(ctx, answers, here, cluster, file, created)
	if err != nil {
		return err
	}
	here.UseWatchdog(&node.file, created)
	if err := c.Confirm(ctx, joinSummary(cluster, node)); err != nil {
		return err
	}
	if err := requestMembership(ctx, c, invitation.Token, members, node); err != nil {
		return err
	}
	c.Printf("%s is a member of the cluster %s.\n", node.file.Name, cluster.Spec.Cluster)
	reportMemberKey(ctx, c, node.file, cluster.Spec)
	return startMember(ctx, c, node.file.Name)
}

// describeMember collects this node's section of the cluster document. It does not ask for values that the
// document or the node file already contains.
func describeMember(ctx context.Context, a *dialogue.Answers, here *machine.Machine, cluster pki.Introduction, file config.NodeFile, created bool) (newMember, error) {
	node := newMember{file: file, created: created, timing: cluster.Spec.Timing}
	local, err := machine.LocalAddresses()
	if err != nil {
		return node, err
	}
	if created {
		node.file.Ports, node.file.Ceph = config.Ports(cluster.Ports), config.Ceph(cluster.Ceph)
	}
	known := map[string]string{}
	if !created {
		known["name"], known["links"] = string(file.Name), strings.ReplaceAll(phrase.List(file.Links), " ", "")
	}
	if cluster.Name != "" {
		known["name"] = string(cluster.Name)
	}
	own := documentedNode(cluster, core.NodeName(known["name"]), local)
	if own == nil {
		if err := a.Know(known); err != nil {
			return node, err
		}
		section, err := here.Describe(ctx, cluster.Spec)
		if err != nil {
			return node, err
		}
		own, node.section = &section, &section
	}
	if !created && own.Name != file.Name {
		return node, fmt.Errorf("%w: the node file contains the name %s, but the cluster expects %s: correct or remove that file", console.ErrRefused, file.Name, own.Name)
	}
	node.file.Name = own.Name
	if err := resolveLinks(&node.file, own.Links, local); err != nil || node.section != nil {
		return node, err
	}
	return node, here.Prepare(ctx, *own, cluster.Spec) // Describe has done it for a new section
}

// documentedNode returns this node's section of the cluster document. It is found by the name, or
// if that is not known, by its links. It returns nil if there is none.
func documentedNode(cluster pki.Introduction, name core.NodeName, local []netip.Addr) *core.NodeSpec {
	for _, node := range cluster.Spec.Nodes {
		isHere := len(node.Links) > 0 && !slices.ContainsFunc(node.Links, func(link netip.Addr) bool { return !slices.Contains(local, link) })
		isFoundByLinks := name == "" && isHere && !slices.Contains(cluster.Members, node.Name)
		if node.Name == name || isFoundByLinks {
			return &node
		}
	}
	return nil
}

// joinSummary describes what a confirmation would do.
func joinSummary(cluster pki.Introduction, node newMember) string {
	var others []string
	for _, name := range cluster.Members {
		others = append(others, string(name))
	}
	text := fmt.Sprintf("This node will join the cluster %s (%s) as %s, with the links %s", cluster.Spec.Cluster, strings.Join(others, ", "),
		node.file.Name, phrase.List(node.file.Links))
	switch {
	case node.section == nil:
		text += ". The other settings come from the cluster document."
	case node.section.BMC == nil:
		text += ", without a BMC. If it is lost, the cluster can't power it off."
	default:
		text += fmt.Sprintf(" and the BMC %s (user %s).", node.section.BMC.Address, node.section.BMC.User)
	}
	for _, service := range cluster.Spec.Services {
		bridge := service.Network.Bridge
		if _, err := os.Stat("/sys/class/net/" + bridge); bridge != "" && err != nil {
			text += fmt.Sprintf(" It has no bridge %s, so it can't run %s until it has one.", bridge, service.Name)
		}
	}
	return text
}

// requestMembership joins the cluster, and writes the files of this node. It writes the identity last, so that the
// same line works again after an interruption.
func requestMembership(ctx context.Context, c *console.Console, token pki.Token, members []netip.AddrPort, node newMember) error {
	newcomer, err := pki.NewNewcomer(node.file.DataDir, node.file.Name, token)
	if err != nil {
		return err
	}
	if err := errors.Join(checkPortIsFree(ctx, node.file), removeFirstDocument(node.file)); err != nil {
		return err
	}
	newcomer.Request.Links = node.file.Links
	newcomer.Request.Node = node.section
	newcomer.Request.WantsCeph = true
	newcomer.Request.Machine = machine.SystemUUID()
	if node.created { // before the cluster adds this node: its disk may be full
		if err := writeNodeFile(c.NodeFile, node.file); err != nil {
			return err
		}
	}
	answer, err := rpc.Join(ctx, newcomer, members, nil)
	if err != nil {
		if node.created { // else a wrong name or link would stay for the next try
			err = errors.Join(err, os.Remove(c.NodeFile))
		}
		return err
	}
	if err := storeMembership(c, newcomer, answer, node); err != nil {
		return fmt.Errorf("the cluster accepted this node, but its files could not be written here. Correct that, and run the same command again: %w", err)
	}
	return nil
}

// storeMembership writes what the cluster has sent.
func storeMembership(c *console.Console, newcomer *pki.Newcomer, answer pki.JoinAnswer, node newMember) error {
	welcome, err := answer.Welcome()
	if err != nil {
		return err
	}
	if err := writeCephFiles(c, node.file.Ceph, welcome.Ceph); err != nil {
		return err
	}
	if err := os.MkdirAll(node.file.DataDir, 0o700); err != nil {
		return err
	}
	// Raft uses it from the first start on.
	if err := atomicfile.Write(filepath.Join(node.file.DataDir, config.ElectionFile), []byte(node.timing.RaftElection.String()), 0o600); err != nil {
		return err
	}
	_, err = newcomer.Finish(node.file.DataDir, answer)
	return err
}
