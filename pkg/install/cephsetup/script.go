package cephsetup

import (
	"fmt"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/base/shell"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
	"github.com/keepone-ha/keepone/pkg/storage/cephcli"
)

// Script is what `keepone ceph setup` prints: a shell script.
type Script struct {
	User string // without "client."
	Uses []ceph.Use
	// Unknown is the reason why only the pools of the cluster document are known. It is empty if all pools are
	// known.
	Unknown string
	// Pools are created if Ceph does not have them.
	Pools []string
	// Tune means that the operator has requested settings that make Ceph recover sooner.
	Tune bool
	// Settings are the recommended ones; none if Ceph runs on other machines.
	Settings []ceph.Setting
	// LongLeases are the existing pools of the volumes that have Ceph's read lease.
	LongLeases []string
}

// Text returns the shell script.
func (s Script) Text() string {
	var b strings.Builder
	b.WriteString("#!/bin/sh\n")
	comment(&b, "", "Configures Ceph for keepone. Run this once on a machine with Ceph's admin key, and again when the pools change.")
	b.WriteString("set -e\n\n")
	if len(s.Pools) > 0 {
		comment(&b, "", "Creates each missing pool with the CRUSH rule and the copies of the pool for images that has the most copies, "+
			"or else with Ceph's defaults. It gets a read lease of 3 s. Existing pools are not changed.")
		b.WriteString(cephcli.CreatePoolsScript(s.Pools) + "\n")
	}
	s.user(&b)
	if s.Tune {
		b.WriteString("\n")
		s.settings(&b)
	}
	return b.String()
}

// settings writes the commands that change Ceph's timing.
func (s Script) settings(b *strings.Builder) {
	if len(s.Settings) == 0 {
		comment(b, "", "No monitor or OSD of Ceph runs on keepone's nodes, so Ceph's settings do not matter for a failover.")
		return
	}
	comment(b, "", "Settings for a Ceph whose monitors or OSDs run on keepone's nodes. Ceph then recovers sooner after the loss of a node. "+
		"They affect all of Ceph's clients. Delete those that you do not want.")
	for _, setting := range s.Settings {
		b.WriteString("\n")
		comment(b, "", fmt.Sprintf("%s: %s instead of %s.", setting.Name, setting.Text(setting.Value), setting.Text(setting.Default())))
		comment(b, "  Benefit: ", setting.Benefit)
		comment(b, "  Risk: ", setting.Risk)
		b.WriteString(setting.Command() + "\n")
	}
	if len(s.LongLeases) == 0 {
		return
	}
	b.WriteString("\n")
	comment(b, "", "A read lease of 3 s for the pools of keepone's volumes.")
	comment(b, "  Benefit: ", "If the holder hangs or is unplugged, the front-end is back about 12 s sooner.")
	comment(b, "  Risk: ", "Reads in such a pool wait for an OSD that pauses for more than 2 s. Delete the line of a pool that also contains other data.")
	b.WriteString(cephcli.ShortenLeaseFunction())
	for _, pool := range s.LongLeases {
		b.WriteString("shorten_lease " + shell.Quote(pool) + "\n")
	}
}

// user writes the commands that create the user. They set the caps in a separate command, because `ceph auth
// get-or-create` refuses to change the caps of an existing user.
func (s Script) user(b *strings.Builder) {
	caps, keyring := ceph.NewCaps(s.Uses), "/etc/ceph/ceph.client."+s.User+".keyring"
	comment(b, "", fmt.Sprintf("The user client.%s. It keeps its key, and these caps replace its current ones. They permit it to:", s.User))
	for _, right := range ceph.Rights {
		comment(b, "- ", right.Reason)
	}
	comment(b, "- ", "use the pools of the volumes")
	if slices.ContainsFunc(s.Uses, func(u ceph.Use) bool { return u.ReadOnly }) {
		comment(b, "- ", "read the pools that volumes were cloned from, and those with the disks of VMs")
	}
	comment(b, "- ", "check whether data would become unavailable, before a power-off")
	if s.Unknown != "" {
		comment(b, "", "Only the pools in the cluster document are known: "+s.Unknown+". If an image has its data in another pool, or was cloned from one, add --pool POOL.")
	}
	fmt.Fprintf(b, "umask 077\nceph auth get-or-create client.%s > %s.new\n", s.User, keyring)
	fmt.Fprintf(b, "ceph auth caps client.%s \\\n", s.User)
	fmt.Fprintf(b, "  mon %s \\\n  osd %s \\\n  mgr %s\n", shell.Quote(caps.Mon), shell.Quote(caps.OSD), shell.Quote(caps.Mgr))
	fmt.Fprintf(b, "mv %s.new %[1]s\n", keyring)
	comment(b, "", "Copy this file to the same place on every node.")
}

// comment writes a comment of any number of lines. The lines after the first one are indented like
// its text.
func comment(b *strings.Builder, lead, text string) {
	const width = 80
	for i, line := range terminal.WrapLine(text, width-len("# "), len(lead)) {
		if i > 0 {
			lead = strings.Repeat(" ", len(lead))
		}
		b.WriteString("# " + lead + line + "\n")
	}
}
