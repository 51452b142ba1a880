package adopt

import (
	"context"
	"encoding/xml"
	"fmt"
	"net"
	"net/url"
	"slices"

	"github.com/keepone-ha/keepone/pkg/base/phrase"
)

// States of a server in the response to one.zone.raftstatus.
const (
	raftSolo   = 0
	raftLeader = 3
)

// raftStatus is what one server reports about itself. oned never forwards this request to the leader.
type raftStatus struct {
	serverID int
	state    int
	term     int64
	logTerm  int64 // of the last record in its log
}

func parseRaftStatus(text string) (raftStatus, error) {
	var r struct {
		ServerID *int   `xml:"SERVER_ID"`
		State    *int   `xml:"STATE"`
		Term     *int64 `xml:"TERM"`
		LogTerm  *int64 `xml:"LOG_TERM"`
	}
	err := xml.Unmarshal([]byte(text), &r)
	if err == nil && r.State != nil && *r.State == raftSolo {
		return raftStatus{serverID: -1, state: raftSolo}, nil
	}
	hasRole := r.ServerID != nil && r.State != nil
	hasTerms := r.Term != nil && r.LogTerm != nil
	if err != nil || !hasRole || !hasTerms {
		return raftStatus{}, fmt.Errorf("response is not a Raft status: %q", phrase.FirstLine(text))
	}
	return raftStatus{*r.ServerID, *r.State, *r.Term, *r.LogTerm}, nil
}

// raftStatus queries oned on the old machine.
func (m Machine) raftStatus(ctx context.Context, session string) (raftStatus, error) {
	text, err := call(ctx, m.dial, "one.zone.raftstatus", session, nil)
	if err != nil {
		return raftStatus{}, err
	}
	return parseRaftStatus(text)
}

// poolServer is an entry of a zone's SERVER_POOL.
type poolServer struct {
	ID       int    `xml:"ID"`
	Name     string `xml:"NAME"`
	Endpoint string `xml:"ENDPOINT"`      // such as http://10.0.0.61:2633/RPC2
	GRPC     string `xml:"ENDPOINT_GRPC"` // such as 10.0.0.61:2634
}

// host returns the name or address at which the other servers reach this one, or "".
func (s poolServer) host() string {
	if endpoint, err := url.Parse(s.Endpoint); err == nil && endpoint.Hostname() != "" {
		return endpoint.Hostname()
	}
	host, _, _ := net.SplitHostPort(s.GRPC) // empty after an error
	return host
}

// serverPool returns the servers of a zone, ordered by ID.
func serverPool(ctx context.Context, dial dialer, session string, zone int) ([]poolServer, error) {
	text, err := call(ctx, dial, "one.zone.info", session, []int{zone})
	if err != nil {
		return nil, err
	}
	var info struct {
		XMLName xml.Name     `xml:"ZONE"`
		Servers []poolServer `xml:"SERVER_POOL>SERVER"`
	}
	if err := xml.Unmarshal([]byte(text), &info); err != nil {
		return nil, fmt.Errorf("one.zone.info: response is not a zone: %w", err)
	}
	slices.SortFunc(info.Servers, func(a, b poolServer) int { return a.ID - b.ID })
	return info.Servers, nil
}
