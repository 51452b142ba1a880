package oned

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/xmlrpc"
)

// VM is a virtual machine that is not done.
type VM struct {
	ID      int
	Name    string
	State   int    // such as StateActive
	LCM     int    // state of an active VM, such as LCMRunning
	Host    string // name of its host, or of its last one; empty if it had none
	HostID  int    // -1: it had none
	Resched bool   // the scheduler is to move it to another host
	Action  Action // that ended its time on the host
	Created time.Time
	Lock    Lock
}

// States of a VM.
const (
	StatePending   = 1
	StateHold      = 2
	StateActive    = 3
	StateStopped   = 4
	StateSuspended = 5
	StateDone      = 6
	StatePoweroff  = 8
)

const (
	// vmPage VMs are read with one call. A VM takes 1 to 4 KiB in the short form.
	vmPage = 500
	// vmOverlap is the number of VMs by which two pages overlap. Each VM that is terminated between two calls
	// shifts the next page by one, so this many may disappear without a gap.
	vmOverlap = 50
	// maxPages bounds the time for an oned that never sends a short page.
	maxPages = 400
)

// Filters of one.vmpool.info.
const (
	allOwners = -2
	notDone   = -1
)

// VMs returns all VMs that are not done and that the user may see, by pages.
func (c *Client) VMs(ctx context.Context) ([]VM, error) {
	var all []VM
	seen := map[int]bool{}
	for page := range maxPages {
		answer, err := c.call(ctx, "one.vmpool.info", xmlrpc.Int(allOwners),
			xmlrpc.Int(page*(vmPage-vmOverlap)), xmlrpc.Int(-vmPage), xmlrpc.Int(notDone))
		if err != nil {
			return nil, err
		}
		vms, err := parseVMs(answer.Text())
		if err != nil {
			return nil, err
		}
		for _, vm := range vms {
			if !seen[vm.ID] {
				seen[vm.ID] = true
				all = append(all, vm)
			}
		}
		if len(vms) < vmPage {
			return all, nil
		}
	}
	return nil, errors.New("one.vmpool.info: more VMs than keepone reads")
}

// VMSet returns some VMs in the order of their IDs, without those that are done or that the user may not see.
func (c *Client) VMSet(ctx context.Context, ids []int) ([]VM, error) {
	const extended = false
	var all []VM
	for page := range slices.Chunk(ids, vmPage) {
		list := make([]string, len(page))
		for i, id := range page {
			list[i] = strconv.Itoa(id)
		}
		answer, err := c.call(ctx, "one.vmpool.infoset", xmlrpc.String(strings.Join(list, ",")), xmlrpc.Bool(extended))
		if err != nil {
			return nil, err
		}
		vms, err := parseVMs(answer.Text())
		if err != nil {
			return nil, err
		}
		all = append(all, slices.DeleteFunc(vms, func(vm VM) bool { return vm.State == StateDone })...)
	}
	slices.SortFunc(all, func(a, b VM) int { return cmp.Compare(a.ID, b.ID) })
	return all, nil
}

func parseVMs(payload string) ([]VM, error) {
	type record struct {
		Host   string `xml:"HOSTNAME"`
		ID     int    `xml:"HID"`
		Action int    `xml:"ACTION"`
	}
	type vm struct {
		ID      int      `xml:"ID"`
		Name    string   `xml:"NAME"`
		State   int      `xml:"STATE"`
		LCM     int      `xml:"LCM_STATE"`
		Resched int      `xml:"RESCHED"`
		Lock    Lock     `xml:"LOCK>LOCKED"`
		Created int64    `xml:"STIME"`
		History []record `xml:"HISTORY_RECORDS>HISTORY"`
	}
	var all []VM
	err := parsePool(payload, "VM_POOL", "VM", func(v vm) {
		one := VM{ID: v.ID, Name: v.Name, State: v.State, LCM: v.LCM, HostID: -1, Resched: v.Resched == 1, Created: unixTime(v.Created), Lock: v.Lock}
		if n := len(v.History); n > 0 {
			last := v.History[n-1]
			one.Host = last.Host
			one.HostID = last.ID
			one.Action = Action(last.Action)
		}
		all = append(all, one)
	})
	return all, err
}

// Act does an action with a VM, such as "resched", "unresched" or "poweroff-hard".
func (c *Client) Act(ctx context.Context, vm int, action string) error {
	_, err := c.call(ctx, "one.vm.action", xmlrpc.String(action), xmlrpc.Int(vm))
	return err
}

// Recovery selects how OpenNebula continues with a VM whose driver has not responded.
type Recovery int

// Values of Recover.
const (
	RecoverFailure Recovery = 0 // as if the driver's action had failed
	RecoverSuccess Recovery = 1 // as if it had succeeded
	RecoverRetry   Recovery = 2 // do it again
	// RecoverRecreate removes the VM from its host, and deploys it from the beginning.
	RecoverRecreate Recovery = 4
)

// Recover makes OpenNebula stop waiting for a driver.
func (c *Client) Recover(ctx context.Context, vm int, how Recovery) error {
	_, err := c.call(ctx, "one.vm.recover", xmlrpc.Int(vm), xmlrpc.Int(int(how)))
	return err
}
