package opennebula

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
)

// CutOffHosts lists the nodes and hosts whose addresses keepone has put on Ceph's blocklist. Missing if there is none.
const CutOffHosts api.Field[[]CutOffHost] = "cutOffHosts"

// CutOffHost is a node or host with a storage fence.
type CutOffHost struct {
	Name      string   `json:"name"`
	Addresses []string `json:"addresses"` // that are blocked
	// "blocking", "blocked", "cleaning" (it is back, and its old VMs are being destroyed) or "unblocking"
	Step    string `json:"step"`
	Failure string `json:"failure"` // why it is not released although it is back, or empty
}

// slowRelease is how long after its return a node may still be cut off without a problem in the status.
const slowRelease = 20 * time.Second

func describeStorageFences(snapshot api.Snapshot, s *status.Status) {
	var all []CutOffHost
	rows := StorageFences.All(&snapshot.State)
	for _, name := range slices.Sorted(maps.Keys(rows)) {
		if fence := rows[name].Value; fence.IsActive() {
			all = append(all, CutOffHost{Name: name, Addresses: fence.addressTexts(), Step: string(fence.Step), Failure: fence.Failure})
		}
	}
	CutOffHosts.Set(&s.Extra, all)
}

func storageFenceProblems(snapshot api.Snapshot, s status.Status, list *status.Problems) {
	for _, h := range CutOffHosts.Of(s.Extra) {
		name := core.NodeName(h.Name)
		f := status.Finding{Kind: kindStorageFence, Subject: status.AboutHost(name), Mutable: true}
		node, isNode := snapshot.State.Nodes[name]
		hasJustReturned := isNode && snapshot.Facts.Now.Sub(node.Since) < slowRelease
		reassignedAddressProblems(&snapshot.State, name, list)
		switch {
		case snapshot.State.Spec.Machine(name) == nil:
			var commands []string
			for _, address := range StorageFenceOf(&snapshot.State, name).Addresses {
				commands = append(commands, "`ceph osd blocklist rm "+ceph.AllClientsAt(address)+"`")
			}
			f.Title = status.It("was removed while it was cut off from Ceph, so no machine with its addresses can use Ceph")
			f.Steps = []string{"make sure that it is off or has rebooted", "Only then run " + strings.Join(commands, " and ")}
			list.AddAs(status.RankMinor, f)
		case h.Failure != "" && !hasJustReturned:
			f.Title = status.It("stays cut off from Ceph and gets no VMs, because keepone can't release it")
			f.Cause = h.Failure
			f.Steps = []string{
				"if an old VM or libvirt hangs there, reboot " + h.Name,
				"If a permission is missing, run the script that `keepone ceph setup` prints. keepone then releases it automatically",
			}
			list.Add(f)
		}
	}
}

// reassignedAddressProblems names the machines that have got an address of a host that is cut off.
func reassignedAddressProblems(state *core.State, fenced core.NodeName, list *status.Problems) {
	reassigned := ReassignedAddresses(state, fenced)
	for _, address := range StorageFenceOf(state, fenced).Addresses {
		owner, isReassigned := reassigned[address]
		if !isReassigned {
			continue
		}
		list.Add(status.Finding{
			Kind: kindStorageFence, Subject: status.AboutHost(owner), Mutable: true,
			Title: status.It("has the address %s of %s, which is cut off from Ceph", address, fenced),
			Cause: fmt.Sprintf("%s can't use Ceph while that address is on the blocklist, and no more VMs of %s are restarted", owner, fenced),
			Steps: []string{
				fmt.Sprintf("give %s another, fixed address", owner),
				fmt.Sprintf("Or make sure that %s is off, and only then run `ceph osd blocklist rm %s`", fenced, ceph.AllClientsAt(address)),
			},
		})
	}
}

// leftRunningProblems names the VMs that may need a reboot, for a day after the release of their host.
func leftRunningProblems(snapshot api.Snapshot, list *status.Problems) {
	rows := StorageFences.All(&snapshot.State)
	for _, name := range slices.Sorted(maps.Keys(rows)) {
		fence := rows[name].Value
		if len(fence.LeftRunning) == 0 || fence.IsActive() || snapshot.Facts.Now.Sub(fence.Released) > shownFor {
			continue
		}
		var ids []string
		for _, vm := range fence.LeftRunning {
			ids = AddName(ids, strconv.Itoa(vm))
		}
		list.AddAs(status.RankMinor, status.Finding{
			Kind: kindStorageFence, Subject: status.AboutHost(name), Mutable: true,
			Title: status.Fact("%s may have had I/O errors", nameVMs(ids, len(fence.LeftRunning))),
			Cause: "the host was cut off from Ceph, and keepone does not restart a VM with a TPM",
			Steps: []string{"check each guest", "To restart one, run `onevm poweroff --hard ID` and `onevm resume ID`"},
		})
	}
}

func printStorageFences(lines *terminal.Printer, s status.Status) {
	for _, h := range CutOffHosts.Of(s.Extra) {
		text := "%s is cut off from Ceph (%s). keepone releases it when it is back."
		switch FenceStep(h.Step) {
		case FenceBlocking:
			text = "%s is being cut off from Ceph (%s)."
		case FenceCleaning, FenceUnblocking:
			text = "%s is cut off from Ceph (%s), and is being released."
		case FenceBlocked, FenceReleased:
		}
		lines.Wrap("", "  ", fmt.Sprintf(text, h.Name, strings.Join(h.Addresses, ", ")), 0)
	}
}
