package cephsetup

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"path/filepath"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/shell"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
	"github.com/keepone-ha/keepone/pkg/storage/cephcli"
	"github.com/keepone-ha/keepone/pkg/storage/cephconf"
	"github.com/keepone-ha/keepone/pkg/storage/takeover"
)

// ownEntryLasts tells keepone's entries of the blocklist, which last for years, from those of Ceph, which last for hours.
const ownEntryLasts = 365 * 24 * time.Hour

// removal is what keepone has left in Ceph.
type removal struct {
	user      string
	settings  []ceph.Setting
	blocklist []ceph.BlocklistEntry
	images    []string
	// isHarmless reports whether no old client at an address can still write.
	isHarmless func(netip.Addr) bool
}

// PrintRemoval prints a script that removes keepone from Ceph. It changes nothing. isHarmless reports whether the machine with an
// address is known to have no old client that could write again.
func PrintRemoval(ctx context.Context, c *console.Console, state *core.State, isHarmless func(netip.Addr) bool) error {
	r := removal{isHarmless: isHarmless}
	for _, service := range state.Spec.Services {
		if s := state.Services[service.Name]; s.Grant != nil || !s.Stopped {
			return fmt.Errorf("%w: service %s still needs keepone's entries in the blocklist: run `keepone leave %[2]s` or `keepone service stop %[2]s` first",
				console.ErrRefused, service.Name)
		}
		if service.Volume.LUN == "" {
			r.images = append(r.images, service.Volume.Name())
		}
	}
	var found api.Ceph
	if err := c.Query(ctx, api.MethodCeph, struct{}{}, &found); err != nil {
		return err
	}
	if found.Problem != "" {
		return errors.New(found.Problem)
	}
	r.user, r.settings = found.User, found.Survey.Layout.AppliedSettings()
	node, err := c.NodeSettings()
	if err != nil {
		return err
	}
	client := cephcli.Client{Conf: node.Ceph.Conf, Keyring: node.Ceph.Keyring, User: node.Ceph.User, MonitorsFile: filepath.Join(node.DataDir, cephconf.MonitorsFile)}
	if r.blocklist, err = client.Blocklist(ctx); err != nil {
		return err
	}
	c.Printf("%s", r.text(time.Now()))
	return nil
}

func (r removal) text(now time.Time) string {
	var b strings.Builder
	b.WriteString("#!/bin/sh\n")
	comment(&b, "", "Removes keepone from Ceph. Run this on a machine with Ceph's admin key, after keepone is uninstalled from all nodes.")
	b.WriteString("set -e\n")
	var removable, kept, settings, images []string
	for _, entry := range r.blocklist {
		address, isUnderstood := takeover.ParseAddress(entry.Address)
		command := "ceph osd blocklist rm " + shell.Quote(entry.Address)
		switch {
		case entry.Until.Sub(now) < ownEntryLasts:
		case isUnderstood && r.isHarmless(address.IP):
			removable = append(removable, command)
		default: // I6
			kept = append(kept, "# "+command)
		}
	}
	for _, setting := range r.settings {
		settings = append(settings, "ceph config rm "+setting.Section+" "+setting.Name)
	}
	for _, image := range r.images {
		images = append(images, fmt.Sprintf("# rbd snap purge %s && rbd rm %[1]s", shell.Quote(image)))
	}
	section(&b, "Clients that keepone has cut off. Their machines have been rebooted or cleaned up since.", removable)
	section(&b, "These clients could still write, because their machines are not up, or are not known. Remove the # once such a machine has been powered off.", kept)
	section(&b, "Settings with the values that keepone recommends. Delete the lines of those that you want to keep.", settings)
	section(&b, "keepone's user. Delete this line if other programs use it.", []string{"ceph auth rm " + shell.Quote("client."+r.user)})
	section(&b, "The volumes are kept. To delete them with their snapshots, remove the #.", images)
	return b.String()
}

func section(b *strings.Builder, title string, lines []string) {
	if len(lines) == 0 {
		return
	}
	b.WriteString("\n")
	comment(b, "", title)
	b.WriteString(strings.Join(lines, "\n") + "\n")
}
