package main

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

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/atomicfile"
	"github.com/keepone-ha/keepone/pkg/config"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/pki"
)

// newMember is a node that joins with a line of `keepone node add`.
type newMember struct {
	file    config.NodeFile
	created bool           // the node file has yet to be written
	section *core.NodeSpec // nil: the cluster document has it
	timing  core.Timing    // of the cluster
}

// joinInvited makes this node a member. After an interruption at any point the same line continues.
func (c *cli) joinInvited(ctx context.Context, invitation pki.Invitation, answersFile string) error {
	answers, err := c.newAnswers(answersFile, nodeKeys)
	if err != nil {
		return err
	}
	file, err := config.LoadNode(c.nodeFile)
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
		c.printf("%s is a member already.\n", id.Name)
		return c.startMember(ctx, id.Name)
	}
	members := make([]netip.AddrPort, len(invitation.Members))
	for i, address := range invitation.Members {
		members[i] = netip.AddrPortFrom(address, invitation.Port)
	}
	cluster, err := api.AskCluster(ctx, invitation.Token, "", members, nil)
	if err != nil {
		return err
	}
	answers.warnOfClock(cluster.Clock)
	node, err := describeMember(ctx, answers, cluster, file, created)
	if err != nil {
		return err
	}
	answers.useWatchdog(&node.file, created)
	if err := c.confirm(ctx, summary(cluster, node)); err != nil {
		return err
	}
	if err := c.sendMember(ctx, invitation.Token, members, node); err != nil {
		return err
	}
	c.printf("%s is a member of the cluster %s.\n", node.file.Name, cluster.Spec.Cluster)
	return c.startMember(ctx, node.file.Name)
}

// describeMember finds out what the cluster document needs to have about this node. It does not ask
// for what the document or the node file has already.
func describeMember(ctx context.Context, a *answers, cluster pki.Introduction, file config.NodeFile, created bool) (newMember, error) {
	node := newMember{file: file, created: created, timing: cluster.Spec.Timing}
	local, err := localAddresses()
	if err != nil {
		return node, err
	}
	if created {
		node.file.Ports, node.file.Ceph = config.Ports(cluster.Ports), config.Ceph(cluster.Ceph)
	}
	known := map[string]string{}
	if !created {
		known["name"], known["links"] = string(file.Name), strings.ReplaceAll(joinAddresses(file.Links), " ", "")
	}
	if cluster.Name != "" {
		known["name"] = string(cluster.Name)
	}
	own := documented(cluster, core.NodeName(known["name"]), local)
	if own == nil {
		if err := a.know(known); err != nil {
			return node, err
		}
		section, err := describeNode(ctx, a, cluster.Spec)
		if err != nil {
			return node, err
		}
		own, node.section = &section, &section
	}
	if !created && own.Name != file.Name {
		return node, fmt.Errorf("%w: the node file has the name %s, and the cluster expects %s: correct or remove that file", errRefused, file.Name, own.Name)
	}
	node.file.Name = own.Name
	if err := resolveLinks(&node.file, own.Links, local); err != nil || node.section != nil {
		return node, err
	}
	return node, a.prepareMachine(ctx, *own, cluster.Spec) // describeNode has done it for a new section
}

// documented returns this node's section of the cluster document. It is found by the name, or if that
// is not known, by its links. It returns nil if there is none.
func documented(cluster pki.Introduction, name core.NodeName, local []netip.Addr) *core.NodeSpec {
	for _, node := range cluster.Spec.Nodes {
		isHere := len(node.Links) > 0 && !slices.ContainsFunc(node.Links, func(link netip.Addr) bool { return !slices.Contains(local, link) })
		if node.Name == name || name == "" && isHere && !slices.Contains(cluster.Members, node.Name) {
			return &node
		}
	}
	return nil
}

// know sets answers that need no question. It refuses an answers file that differs.
func (a *answers) know(known map[string]string) error {
	if a.given == nil {
		a.given = map[string]string{}
	}
	for key, value := range known {
		if given, ok := a.given[key]; ok && strings.ReplaceAll(given, " ", "") != value {
			return fmt.Errorf("%w: %s says %s = %q, and it must be %q", errRefused, a.file, key, given, value)
		}
		a.given[key] = value
	}
	return nil
}

// summary describes what a confirmation would do.
func summary(cluster pki.Introduction, node newMember) string {
	var others []string
	for _, name := range cluster.Members {
		others = append(others, string(name))
	}
	text := fmt.Sprintf("This node will join the cluster %s (%s) as %s, with the links %s", cluster.Spec.Cluster, strings.Join(others, ", "),
		node.file.Name, joinAddresses(node.file.Links))
	switch {
	case node.section == nil:
		text += ". The cluster document has the rest."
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

// sendMember joins, and writes the files of this node. The identity is the last one: until it is
// there, the same line joins again.
func (c *cli) sendMember(ctx context.Context, token pki.Token, members []netip.AddrPort, node newMember) error {
	newcomer, err := pki.NewNewcomer(node.file.DataDir, node.file.Name, token)
	if err != nil {
		return err
	}
	if err := removeFirstDocument(node.file); err != nil {
		return err
	}
	newcomer.Request.Links, newcomer.Request.Node, newcomer.Request.WantsCeph = node.file.Links, node.section, true
	newcomer.Request.Machine = systemUUID()
	if node.created { // before the cluster adds this node: its disk may be full
		if err := writeNodeFile(c.nodeFile, node.file); err != nil {
			return err
		}
	}
	answer, err := api.Join(ctx, newcomer, members, nil)
	if err != nil {
		if node.created { // else a wrong name or link would stay for the next try
			err = errors.Join(err, os.Remove(c.nodeFile))
		}
		return err
	}
	if err := c.finishMember(newcomer, answer, node); err != nil {
		return fmt.Errorf("the cluster accepted this node, but its files could not be written here. Correct that, and run the same command again: %w", err)
	}
	return nil
}

// finishMember writes what the cluster has sent.
func (c *cli) finishMember(newcomer *pki.Newcomer, answer pki.JoinAnswer, node newMember) error {
	welcome, err := answer.Welcome()
	if err != nil {
		return err
	}
	if err := c.writeCephFiles(node.file.Ceph, welcome.Ceph); err != nil {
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

// systemUUID returns the UUID of this machine's firmware, which many BMCs report too. It returns ""
// if there is none.
func systemUUID() string {
	text, _ := os.ReadFile("/sys/class/dmi/id/product_uuid")
	return strings.TrimSpace(string(text))
}
