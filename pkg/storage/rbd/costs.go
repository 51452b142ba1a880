//go:build cgo

package rbd

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/storage"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
)

// Costs queries whether Ceph would miss the monitors and OSDs at a machine's addresses. Those that are already
// down count only with IncludeDown. If a monitor is needed, the OSDs are not checked, because that takes a query to the
// manager, which not every key permits.
func (c *Conn) Costs(of storage.Costs) (*storage.Cost, error) {
	if len(of.Names) > 0 {
		layout, err := c.layout()
		if err != nil {
			return nil, err
		}
		for _, name := range of.Names {
			of.At = append(of.At, layout.AddressesOn(core.NodeSpec{Name: core.NodeFromHostName(name), HostName: name})...)
		}
	}
	mons, err := c.monsAt(of.At)
	if err != nil {
		return nil, err
	}
	if len(mons) > 0 {
		_, err := c.command(map[string]any{"prefix": "mon ok-to-stop", "ids": mons})
		if errno(err) == unix.EBUSY {
			return &storage.Cost{Reason: fmt.Sprintf("Ceph would lose the quorum of its monitors without mon.%s there", strings.Join(mons, ", mon."))}, nil
		}
		if err != nil {
			return nil, classify(err, "check whether monitors may stop")
		}
	}
	osds, err := c.osdsAt(of.At)
	if err != nil {
		return nil, err
	}
	cost, err := osds.Cost(c, of)
	return &cost, err
}

// listGroups is the command for the state of each placement group.
var listGroups = map[string]any{"prefix": "pg dump", "dumpcontents": []string{"pgs_brief"}, "format": "json"}

// InactiveGroups implements ceph.Groups. It needs the manager only if the monitors count an inactive group.
func (c *Conn) InactiveGroups() ([]ceph.Group, error) {
	status, err := c.command(map[string]any{"prefix": "status", "format": "json"})
	if err != nil {
		return nil, classify(err, "query Ceph's status")
	}
	if count, err := ceph.CountInactiveGroups(status); err != nil || count == 0 {
		return nil, err
	}
	dump, err := c.managerCommand(listGroups)
	if err != nil {
		return nil, classify(err, "query Ceph's manager for the placement groups that are inactive")
	}
	return ceph.ParseInactiveGroups(dump)
}

// GroupsAtRisk implements ceph.Groups.
func (c *Conn) GroupsAtRisk(osds []string) (atRisk, unknown []ceph.Group, err error) {
	out, err := c.managerCommand(map[string]any{"prefix": "osd ok-to-stop", "ids": osds, "format": "json"})
	hasUnknownGroups := errno(err) == unix.EAGAIN && len(out) > 0 // a manager that is starting sends no report
	if errno(err) == unix.EBUSY || hasUnknownGroups {
		return ceph.ParseGroupsAtRisk(out)
	}
	return nil, nil, classify(err, "check with Ceph's manager whether OSDs may stop")
}

// PoolsOf implements ceph.Groups.
func (c *Conn) PoolsOf(volume core.VolumeSpec) ([]string, error) {
	img, err := c.open(volume, true)
	if fault.HasCode(err, fault.CodeImageMissing) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer func() { _ = img.Close() }()
	parts, err := c.objectsOf(volume, img)
	var pools []string
	for _, part := range parts {
		pools = append(pools, part.pool)
	}
	return pools, err
}

func (c *Conn) managerCommand(args map[string]any) ([]byte, error) {
	text, err := json.Marshal(args)
	if err != nil {
		return nil, fmt.Errorf("encode command: %w", err)
	}
	out, _, err := c.conn.MgrCommand([][]byte{text})
	if errno(err) == unix.ETIMEDOUT {
		c.hung = true // librados stopped waiting, but a late response still writes to the call's memory
	}
	return out, err
}

// monsAt are the monitors in quorum at the addresses.
func (c *Conn) monsAt(at []netip.Addr) ([]string, error) {
	out, err := c.command(map[string]any{"prefix": "quorum_status", "format": "json"})
	if err != nil {
		return nil, classify(err, "query the quorum of Ceph's monitors")
	}
	var status struct {
		Quorum []string `json:"quorum_names"`
		Monmap struct {
			Mons []struct {
				Name   string
				Public addresses `json:"public_addrs"`
			}
		}
	}
	if err := ceph.Unmarshal(out, &status); err != nil {
		return nil, fmt.Errorf("read the quorum of Ceph's monitors: %w", err)
	}
	var found []string
	for _, m := range status.Monmap.Mons {
		if slices.Contains(status.Quorum, m.Name) && m.Public.at(at) {
			found = append(found, m.Name)
		}
	}
	return found, nil
}

// addresses are a daemon's, one for each protocol.
type addresses struct {
	List []struct{ Addr string } `json:"addrvec"`
}

func (a addresses) at(machine []netip.Addr) bool {
	for _, one := range a.List {
		if parsed, err := netip.ParseAddrPort(one.Addr); err == nil && slices.Contains(machine, parsed.Addr().Unmap()) {
			return true
		}
	}
	return false
}
