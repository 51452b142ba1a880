package web

import (
	"context"
	"net/netip"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/table"
	"github.com/keepone-ha/keepone/pkg/config"
	"github.com/keepone-ha/keepone/pkg/core"
)

// pageTable contains the address of each node's page, so that a node knows the other pages even without a leader.
var pageTable = table.Table[string]{Name: "web-pages"}

// Pages returns the addresses of the pages of all members, such as https://10.0.0.1:7443.
func Pages(s *core.State) map[core.NodeName]string {
	pages := map[core.NodeName]string{}
	for name, row := range pageTable.All(s) {
		if s.Spec.Node(core.NodeName(name)) != nil {
			pages[core.NodeName(name)] = row.Value
		}
	}
	return pages
}

// pageAddress returns where browsers find this node's page, or "" if it has none.
func pageAddress(file config.NodeFile) string {
	listen, err := netip.ParseAddrPort(file.Web.Listen)
	switch {
	case err != nil:
		return ""
	case file.Web.URL != "":
		return file.Web.URL
	case listen.Addr().IsUnspecified() && len(file.Links) > 0:
		listen = netip.AddrPortFrom(file.Links[0], listen.Port())
	}
	return "https://" + listen.String()
}

// announceEvery is the interval between attempts to store the address.
const announceEvery = 5 * time.Second

// announce stores the address of this node's page, or removes it. It returns when that is done.
func (s *Server) announce(ctx context.Context, address string) {
	for {
		var done bool
		err := s.CommitChange(ctx, func(state *core.State) (core.Command, error) {
			row, _ := pageTable.Get(state, string(s.Node))
			done = row.Value == address
			switch {
			case done:
				return nil, nil
			case address == "":
				return pageTable.Remove(state, string(s.Node)), nil
			}
			return pageTable.Put(state, string(s.Node), address)
		})
		if (err == nil && done) || clock.Pause(ctx, announceEvery) != nil {
			return
		}
	}
}
