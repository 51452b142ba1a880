package oned

import (
	"context"
	"errors"
	"fmt"

	"github.com/keepone-ha/keepone/pkg/base/xmlrpc"
)

// Snapshot is a Client whose methods VMs and Details return what one reading of all VMs has found. The details contain
// only the last placement of each VM, because OpenNebula stores the earlier ones in another table.
type Snapshot struct {
	*Client
	vms     []VM
	details map[int]Details
}

const (
	// longPage VMs are read with one call. A VM takes about 10 KiB in the long form, but its owner can add much more.
	longPage = 200
	// minLongPage is the smallest page that is tried after a response was too large.
	minLongPage = 10
)

// Snapshot reads the details of all VMs that are not done, by pages.
func (c *Client) Snapshot(ctx context.Context) (*Snapshot, error) {
	snapshot := &Snapshot{Client: c, details: map[int]Details{}}
	offset, size := 0, longPage
	for range maxPages {
		response, err := c.call(ctx, "one.vmpool.infoextended", xmlrpc.Int(allOwners), xmlrpc.Int(offset), xmlrpc.Int(-size), xmlrpc.Int(notDone))
		if errors.Is(err, ErrTooLarge) && size > minLongPage {
			size = max(size/4, minLongPage)
			continue
		}
		if err != nil {
			return nil, err
		}
		count := 0
		err = parsePool(response.Text(), "VM_POOL", "VM", func(v vmDocument) {
			count++
			snapshot.add(v)
		})
		if err != nil {
			return nil, err
		}
		if len(snapshot.vms) > maxObjects {
			break
		}
		if count < size {
			return snapshot, nil
		}
		overlap := max(size/20, 1) // see vmOverlap
		offset += size - overlap
	}
	return nil, errors.New("one.vmpool.infoextended: more VMs than keepone reads")
}

func (s *Snapshot) add(v vmDocument) {
	if _, isKnown := s.details[v.ID]; isKnown {
		return
	}
	details := v.details()
	last := details.Last()
	s.details[v.ID] = details
	s.vms = append(s.vms, VM{
		ID: v.ID, Name: v.Name, State: v.State, LCM: v.LCM, Host: last.Host, HostID: last.HostID,
		Resched: details.Resched, Action: last.Action, Created: unixTime(v.Created), Lock: v.Lock,
	})
}

// VMs returns the VMs of the snapshot.
func (s *Snapshot) VMs(context.Context) ([]VM, error) { return s.vms, nil }

// Details returns the details of a VM of the snapshot.
func (s *Snapshot) Details(_ context.Context, vm int) (Details, error) {
	details, isKnown := s.details[vm]
	if !isKnown {
		return Details{}, fmt.Errorf("VM %d is not in OpenNebula's list", vm)
	}
	return details, nil
}
