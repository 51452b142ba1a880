package install

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/keepone-ha/keepone/pkg/base/atomicfile"
	"github.com/keepone-ha/keepone/pkg/base/phrase"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/install/machine"
	"github.com/keepone-ha/keepone/pkg/network/segment"
)

// showSummary prints what will be created.
func (f *firstNode) showSummary() {
	p := f.plan
	f.c.Show("\nCluster %s\n", p.cluster)
	line := func(name, text string) { f.c.Show("%s", item(fmt.Sprintf("  %-20s ", name), text)) }
	line("node "+string(p.node.Name), phrase.List(p.node.Links))
	if bmc := p.node.BMC; bmc != nil {
		line("", "BMC "+bmc.Address+", user "+bmc.User)
	} else {
		line("", "no BMC: keepone can't power this node off")
	}
	if f.machine.Watchdog != "" {
		line("", "watchdog "+f.machine.Watchdog)
	}
	if s := p.service; s != nil {
		gateway := "without a gateway"
		if s.Network.Gateway.IsValid() {
			gateway = "gateway " + s.Network.Gateway.String()
		}
		line("service "+string(s.Name), fmt.Sprintf("%s on %s, %s", s.Network.Addresses[0], segment.Of(s.Network), gateway))
		mapper := s.Volume.Mapper
		if mapper == core.MapperAuto {
			mapper = "krbd or librbd"
		}
		line("", cmp.Or(s.Volume.LUN, fmt.Sprintf("image %s/%s, mapped with %s", s.Volume.Pool, s.Volume.Image, mapper)))
		line("", "backups: "+backupAnswer(s.Backup))
	} else {
		line("no service", "you add it later")
	}
	f.c.Show("\nkeepone will:\n")
	for _, step := range f.steps() {
		f.c.Show("%s", item("  - ", step))
	}
	f.c.Show("\n")
}

// steps returns what init does once it is confirmed.
func (f *firstNode) steps() []string {
	steps := []string{"write " + f.document}
	if f.ceph.conf != "" {
		steps = append(steps, "write "+f.node.Ceph.Conf)
	}
	switch {
	case f.ceph.newPool:
		steps = append(steps, "create Ceph's pool "+f.plan.service.Volume.Pool+", "+f.ceph.replication())
	case f.ceph.initPool:
		steps = append(steps, "prepare Ceph's pool "+f.plan.service.Volume.Pool+" for images")
	}
	if f.ceph.needUser {
		steps = append(steps, fmt.Sprintf("create Ceph's user client.%s, with its key in %s", f.node.Ceph.User, f.node.Ceph.Keyring))
	}
	return append(steps, "create the cluster's keys in "+f.node.DataDir, "start keepone, now and at each boot")
}

// create writes the document and creates the cluster.
func (f *firstNode) create(ctx context.Context, text string) error {
	local, err := machine.LocalAddresses()
	if err != nil {
		return err
	}
	f.node.Name = f.plan.node.Name
	f.machine.UseWatchdog(&f.node, f.created)
	if err := resolveLinks(&f.node, f.plan.node.Links, local); err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(f.document), 0o755); err != nil {
		return fmt.Errorf("write cluster document: %w", err)
	}
	// Written before the cluster has keys, so that a repeated init can propose the same answers.
	if err := atomicfile.Write(f.document, []byte(strings.Replace(text, sealedNote, clearNote, 1)), 0o600); err != nil {
		return fmt.Errorf("write cluster document: %w", err)
	}
	if err := f.prepareCeph(ctx); err != nil {
		return err
	}
	if f.plan.service != nil { // only now is the key's type known, because Ceph chooses it
		reportMapper(ctx, f.c, f.node.Ceph, *f.plan.service)
	}
	sealed, err := createCluster(ctx, f.c, f.node, f.created, text)
	if err != nil {
		return err
	}
	if err := atomicfile.Write(f.document, []byte(sealed), 0o600); err != nil {
		return fmt.Errorf("seal the passwords in %s: %w", f.document, err)
	}
	return nil
}

// item returns an item of a list. Its further lines are indented like its text.
func item(lead, text string) string {
	const width = 80
	return lead + strings.ReplaceAll(terminal.Wrap(text, width-len(lead)), "\n", "\n"+strings.Repeat(" ", len(lead))) + "\n"
}
