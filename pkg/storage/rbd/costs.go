//go:build cgo

package rbd

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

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
	if of.IncludeDown && len(osds.down) > 0 {
		cost, err := c.costsOfDownOSDs(osds.down)
		if err != nil || cost.Reason != "" {
			return cost, err
		}
	}
	return c.costsOfOSDs(osds.up)
}

// costsOfDownOSDs checks for unavailable data, because `osd ok-to-stop` ignores OSDs that are down.
func (c *Conn) costsOfDownOSDs(osds []string) (*storage.Cost, error) {
	status, err := c.command(map[string]any{"prefix": "status", "format": "json"})
	if err != nil {
		return nil, classify(err, "query Ceph's status")
	}
	inactive, err := ceph.InactiveGroups(status)
	if err != nil || inactive == 0 {
		return &storage.Cost{}, err
	}
	return &storage.Cost{Reason: fmt.Sprintf("placement groups of Ceph's are unavailable while osd.%s there is down", strings.Join(osds, ", osd."))}, nil
}

func (c *Conn) costsOfOSDs(osds []string) (*storage.Cost, error) {
	if len(osds) == 0 {
		return &storage.Cost{}, nil
	}
	text, err := json.Marshal(map[string]any{"prefix": "osd ok-to-stop", "ids": osds, "format": "json"})
	if err != nil {
		return nil, fmt.Errorf("encode command: %w", err)
	}
	out, _, err := c.conn.MgrCommand([][]byte{text})
	if errno(err) == unix.EBUSY {
		return &storage.Cost{Reason: fmt.Sprintf("%s would become unavailable without osd.%s there", groups(out), strings.Join(osds, ", osd."))}, nil
	}
	if errno(err) == unix.ETIMEDOUT {
		c.hung = true // librados stopped waiting, but a late response still writes to the call's memory
	}
	return &storage.Cost{}, classify(err, "check with Ceph's manager whether OSDs may stop")
}

// groups returns the number of placement groups in a response of the manager.
func groups(out []byte) string {
	var answer struct {
		Bad int `json:"num_not_ok_pgs"`
	}
	if ceph.Unmarshal(out, &answer) != nil || answer.Bad == 0 {
		return "placement groups of Ceph's"
	}
	return fmt.Sprintf("%d placement groups of Ceph's", answer.Bad)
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
