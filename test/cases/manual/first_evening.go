package manual

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path"
	"regexp"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/cloud"
	"github.com/keepone-ha/keepone/test/lab"
)

// protectionTimeout allows for the setup to notice new hosts and datastores, and for the next reading of the VMs.
const protectionTimeout = 3 * time.Minute

// readmeCommands matches the commands that follow the installation of the package in the README.
var readmeCommands = regexp.MustCompile("(?s)\napt install [^\n]*\n(keepone init.*?)```")

// followReadme runs only the README's commands, accepts every proposal, and then uses OpenNebula. The cloud must be
// protected after that.
func followReadme(ctx context.Context, l *lab.Lab) error {
	t := &tutorial{Cluster: &harness.Cluster{Lab: l, Address: lab.ServiceAddress(1)}, acceptsProposals: true}
	if err := errors.Join(prepareTutorial(ctx, t.Cluster), l.AddVMPool(ctx)); err != nil {
		return fmt.Errorf("prepare the nodes: %w", err)
	}
	if err := withSystemctl(ctx, l, t.runReadme); err != nil {
		return err
	}
	if err := errors.Join(t.AwaitRunning(ctx, harness.FormLimit), t.AwaitCandidates(ctx, harness.FormLimit)); err != nil {
		return err
	}
	estate, err := cloud.AddKVMHosts(ctx, t.Cluster, false, "kvm")
	if err != nil {
		return err
	}
	victim, vms, err := estate.Victim(ctx, "", "")
	if err != nil {
		return err
	}
	first := t.Node(1)
	return harness.InTurn(
		func() error {
			return t.AwaitSaid(ctx, protectionTimeout, first, []string{"history", "--all"}, "keepone has set up OpenNebula", "has allowed its Ceph user to read "+lab.VMPool)
		},
		func() error {
			return t.AwaitSaid(ctx, protectionTimeout, first, []string{"vm", "list"}, "2 of 2 VMs are protected")
		},
		func() error {
			return t.AwaitSaid(ctx, protectionTimeout, first, []string{"volume", "snapshot", "list", harness.Service}, "daily-") // the first one also counts as hourly
		},
		func() error { return t.AwaitSaid(ctx, harness.FormLimit, first, []string{"status"}, "no backup") },
		func() error { return hypervisorsCannotOpenVolume(ctx, l) },
		func() error { return victim.PowerCut(ctx) },
		func() error { return estate.AwaitVMs(ctx, vms, victim) },
		func() error { return errors.Join(estate.StartedOnce(vms, victim), estate.RanOnce(ctx)) },
	)
}

// followReadmeWithBackups names a directory when `keepone init` asks for one. A backup must follow without another command.
func followReadmeWithBackups(ctx context.Context, l *lab.Lab) error {
	t := &tutorial{Cluster: &harness.Cluster{Lab: l, Address: lab.ServiceAddress(1)}, backups: harness.BackupFolder}
	if err := errors.Join(prepareTutorial(ctx, t.Cluster), os.MkdirAll(l.Shared(path.Base(harness.BackupFolder)), 0o700)); err != nil {
		return fmt.Errorf("prepare the nodes: %w", err)
	}
	first := t.Node(1)
	return harness.InTurn(
		func() error { return withSystemctl(ctx, l, t.runReadme) },
		func() error {
			return t.AwaitSaid(ctx, protectionTimeout, first, []string{"status"}, "Nothing is wrong", "Newest backup of one")
		},
		func() error {
			return t.Says(ctx, first, []string{"volume", "backup", "list", "--to", harness.BackupFolder}, "full")
		},
	)
}

// runReadme types the README's commands on the first node. The lab has no packages of OpenNebula, so the volume is
// created from a container that already contains the stand-in.
func (t *tutorial) runReadme(ctx context.Context) error {
	readme, err := harness.ReadFromCheckout("README.md")
	if err != nil {
		return err
	}
	block := readmeCommands.FindSubmatch(readme)
	if block == nil {
		return errors.New("README.md has no block of commands with `keepone init`")
	}
	for line := range strings.Lines(string(block[1])) {
		command, _, _ := strings.Cut(line, "#")
		command = strings.TrimSpace(command)
		if strings.HasPrefix(command, "keepone volume create") {
			command += " --from /root/front-end.tar"
		}
		screen, code, err := harness.RunInTerminal(ctx, t.Node(1), command, t.answer)
		t.Logf("%s →\n%s", command, screen)
		reportsProblems := command == "keepone status" && code == 1
		if err != nil || (code != 0 && !reportsProblems) {
			return errors.Join(fmt.Errorf("%s exited with %d: %s", command, code, screen), err)
		}
	}
	return nil
}

// hypervisorsCannotOpenVolume uses a key with the caps that OpenNebula's manual gives to libvirt.
func hypervisorsCannotOpenVolume(ctx context.Context, l *lab.Lab) error {
	keyring, err := l.Ceph(ctx, "auth", "get-or-create", "client.libvirt", "mon", "profile rbd", "osd", "profile rbd pool="+lab.VMPool)
	if err != nil {
		return err
	}
	n := l.Node(2)
	if err := harness.Write(n, "/etc/ceph/ceph.client.libvirt.keyring", keyring); err != nil {
		return err
	}
	if _, err := l.RBD(ctx, "info", "keepone/"+harness.Service); err != nil {
		return err
	}
	if _, err := n.Exec(ctx, "rbd", "--id", "libvirt", "ls", lab.VMPool); err != nil {
		return fmt.Errorf("libvirt's key does not work for the VMs' pool: %w", err)
	}
	out, err := n.Exec(ctx, "rbd", "--id", "libvirt", "info", "keepone/"+harness.Service)
	if err == nil || !strings.Contains(out+err.Error(), "not permitted") {
		return errors.Join(fmt.Errorf("libvirt's key was not refused for the front-end's image: %s", out), err)
	}
	return nil
}
