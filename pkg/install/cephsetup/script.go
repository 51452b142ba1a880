package cephsetup

import (
	"fmt"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/internal/base/shell"
	"github.com/keepone-ha/keepone/pkg/base/ceph"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
)

// Script is what `keepone ceph setup` prints: a shell script.
type Script struct {
	User string // without "client."
	Uses []ceph.Use
	// Unknown is the reason why only the pools of the cluster document are known. It is empty if all pools are
	// known.
	Unknown string
	// Settings are the recommended ones; none if Ceph runs on other machines.
	Settings []ceph.Setting
	// Elsewhere means that Ceph may run on other machines. The settings are then commented out.
	Elsewhere bool
}

// Text returns the shell script.
func (s Script) Text() string {
	var b strings.Builder
	b.WriteString("#!/bin/sh\n")
	comment(&b, "", "Configures Ceph for keepone. Run this once on a machine with Ceph's admin key, and again when the pools change.")
	b.WriteString("set -e\n\n")
	s.user(&b)
	b.WriteString("\n")
	if len(s.Settings) == 0 {
		comment(&b, "", "No monitor or OSD of Ceph runs on keepone's nodes, so Ceph's settings do not matter for a failover.")
		return b.String()
	}
	advice, mark := "Delete those that you do not want.", ""
	if s.Elsewhere {
		advice, mark = "Remove the # before those that you want.", "# "
	}
	comment(&b, "", "Optional settings for a Ceph whose monitors or OSDs run on keepone's nodes. Ceph then recovers sooner after the loss of a node. "+advice)
	for _, setting := range s.Settings {
		b.WriteString("\n")
		comment(&b, "", fmt.Sprintf("%s: %s instead of %s.", setting.Name, setting.Text(setting.Value), setting.Text(setting.Default())))
		comment(&b, "  Benefit: ", setting.Benefit)
		comment(&b, "  Risk: ", setting.Risk)
		b.WriteString(mark + setting.Command() + "\n")
	}
	return b.String()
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
