package adopt

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/keepone-ha/keepone/pkg/base/phrase"
	"github.com/keepone-ha/keepone/pkg/core"
)

// member is a server of a zone, with what was found there.
type member struct {
	Server
	front  Front
	conf   onedConf
	status raftStatus
	plan   Plan // which units stop there, and which addresses it releases
}

// survey is the inspection of all servers of a zone.
type survey struct {
	zone     int
	members  []member // complete only if there is no refusal
	refusals []string
}

func (s *survey) refuse(format string, args ...any) {
	s.refusals = append(s.refusals, fmt.Sprintf(format, args...))
}

// ParseServers parses the values of --server, each NAME=USER@HOST or ID=USER@HOST. It returns the SSH destinations
// by name or ID.
func ParseServers(values []string) (map[string]string, error) {
	targets := map[string]string{}
	for _, value := range values {
		name, target, found := strings.Cut(value, "=")
		if !found || name == "" {
			return nil, fmt.Errorf("--server %q: expected the name or ID of a server and its SSH destination, such as server-1=root@10.0.0.62", value)
		}
		if err := CheckTarget(target); err != nil {
			return nil, fmt.Errorf("--server %s: %w", name, err)
		}
		if _, repeated := targets[name]; repeated {
			return nil, fmt.Errorf("--server %s is given twice", name)
		}
		targets[name] = target
	}
	return targets, nil
}

// surveyZone finds and inspects the servers of the zone to which the named machine belongs. It changes nothing there.
// targets are the destinations from --server, and known is the zone of an adoption that has begun, or nil.
func surveyZone(ctx context.Context, named Machine, front Front, targets map[string]string, known *Zone) (survey, error) {
	var s survey
	conf, err := named.readOnedConf(ctx)
	if err != nil {
		return s, err
	}
	s.refusals = refuseFederation(conf, front.Host)
	if len(s.refusals) > 0 {
		return s, nil
	}
	s.zone = zoneOf(conf)
	session, err := named.session(ctx)
	if err != nil {
		return s, err
	}
	pool, err := serverPool(ctx, named.dial, session, s.zone)
	if err != nil {
		s.refuse("oned on %s does not list the servers of its zone (%v). Start it, and wait until `onezone show %d` shows a leader", front.Host, err, s.zone)
		return s, nil
	}
	if !slices.ContainsFunc(pool, func(p poolServer) bool { return p.ID == front.ServerID }) {
		s.refuse("%s has SERVER_ID = %d, but its zone has no such server. Name a server that `onezone show %d` lists", front.Host, front.ServerID, s.zone)
		return s, nil
	}
	unused := maps.Clone(targets)
	for _, entry := range pool {
		server := Server{ID: entry.ID, Name: entry.Name, Target: destination(entry, named.user(), targets, known)}
		delete(unused, entry.Name)
		delete(unused, strconv.Itoa(entry.ID))
		if entry.ID == front.ServerID {
			server.Target = named.Target
		}
		m, err := inspectMember(ctx, server, named, s.zone, pool)
		if err != nil {
			s.refuse("%s can't be inspected as %s: %v. keepone must stop every server, because servers that return later could elect a leader. Repair the server, "+
				"give its SSH destination with --server %d=root@HOST, or disable OpenNebula there permanently and run `onezone server-del %d %[4]d`",
				server, server.Target, err, server.ID, s.zone)
			continue
		}
		s.members = append(s.members, m)
	}
	for _, name := range slices.Sorted(maps.Keys(unused)) {
		s.refuse("--server %s: the zone has no server with this name or ID. `onezone show %d` lists them", name, s.zone)
	}
	return s, nil
}

// refuseFederation returns a refusal if the zone of a server is part of a federation.
func refuseFederation(conf onedConf, host string) []string {
	var p Plan
	if mode := conf.value("FEDERATION", "MODE"); mode != "" && !strings.EqualFold(mode, "STANDALONE") {
		p.refuse("the HA zone of %s is part of a federation (MODE = %q). Other zones replicate users and permissions with its servers, which keepone "+
			"neither stops nor could restore with --undo. Reduce the zone to one server with `onezone server-del`, set SERVER_ID = -1 there, and adopt that server",
			host, mode)
	}
	return p.Refusals
}

func zoneOf(conf onedConf) int {
	zone, _ := strconv.Atoi(conf.value("FEDERATION", "ZONE_ID")) // oned's default is 0
	return zone
}

// destination returns how to log in to a server: as the operator specifies, as before, or as user at the host of its endpoint.
func destination(entry poolServer, user string, targets map[string]string, known *Zone) string {
	var before string
	if known != nil {
		if i := slices.IndexFunc(known.Servers, func(s Server) bool { return s.ID == entry.ID }); i >= 0 {
			before = known.Servers[i].Target
		}
	}
	return cmp.Or(targets[strconv.Itoa(entry.ID)], targets[entry.Name], before, user+"@"+entry.host())
}

// inspectMember inspects one server. It fails unless the machine is that server of that zone, because keepone would
// otherwise stop another front-end, and leave the server running.
func inspectMember(ctx context.Context, server Server, named Machine, zone int, pool []poolServer) (member, error) {
	found := member{Server: server}
	if err := CheckTarget(server.Target); err != nil {
		return found, err
	}
	m := machineOf(server, named)
	if err := os.MkdirAll(m.Dir, 0o700); err != nil {
		return found, fmt.Errorf("create directory: %w", err)
	}
	if m != named {
		defer m.Close()
	}
	var err error
	if found.front, err = m.Inspect(ctx); err != nil {
		return found, err
	}
	if found.conf, err = m.readOnedConf(ctx); err != nil {
		return found, err
	}
	session, err := m.session(ctx)
	if err != nil {
		return found, err
	}
	if found.status, err = m.raftStatus(ctx, session); err != nil {
		return found, fmt.Errorf("oned does not respond: %w", err)
	}
	if found.status.serverID != server.ID || found.front.ServerID != server.ID {
		return found, fmt.Errorf("that machine has SERVER_ID = %d, and its oned runs as server %d", found.front.ServerID, found.status.serverID)
	}
	own, err := serverPool(ctx, m.dial, session, zone)
	if err == nil && !slices.Equal(own, pool) {
		err = errors.New("that machine lists other servers, so it belongs to another zone or lags behind")
	}
	return found, err
}

// leader returns the server that leads in the newest term. A leader that is cut off still reports its old term.
func (s survey) leader() (member, bool) {
	var newest int64
	for _, m := range s.members {
		newest = max(newest, m.status.term)
	}
	for _, m := range s.members {
		if m.status.state == raftLeader && m.status.term == newest {
			return m, true
		}
	}
	return member{}, false
}

// plan returns the server to copy, and how to adopt the zone. If the zone can't be adopted, it may return the machine
// that the operator named instead.
func (s survey) plan(named Front, service core.ServiceSpec, skipStores bool) (Front, Plan) {
	leader, found := s.leader()
	if len(s.refusals) == 0 && !found {
		s.refuse("the zone has no leader, so no server is known to have all changes. Wait until `onezone show %d` shows one. If none is elected, see oned.log on the servers", s.zone)
	}
	if len(s.refusals) > 0 {
		return named, Plan{Refusals: s.refusals}
	}
	floating := s.floating()
	leader.front.floating, leader.front.surveyed = floating, true
	p := MakePlan(leader.front, service, skipStores)
	p.zone = &Zone{ID: s.zone, Source: leader.ID}
	released := s.released(service, floating)
	for _, m := range s.members {
		m.front.floating, m.front.surveyed = floating, true
		if m.front.hostsFailure != nil { // the servers share one list of hosts, and only the leader must respond with it
			m.front.hosts, m.front.hostsFailure = leader.front.hosts, leader.front.hostsFailure
		}
		own := MakePlan(m.front, service, skipStores)
		own.refuseMember(m, s.zone)
		for _, refusal := range own.Refusals { // any server may be the leader at the switch
			if !slices.Contains(p.Refusals, refusal) {
				p.Refusals = append(p.Refusals, refusal)
			}
		}
		p.noteLostJobs(m.front, leader.front)
		m.plan = Plan{Stop: unitsToBar(m.front, own.Stop), Yield: released, isServer: true, floating: floating}
		p.members = append(p.members, m)
		p.zone.Servers = append(p.zone.Servers, m.Server)
	}
	p.floatingAddresses(floating, service)
	p.note("All servers of the zone stop at the switch, and stay disabled. The container is a copy of the leader, %s, without SERVER_ID and the Raft hooks. "+
		"Files that exist only on the other servers, such as logs of VMs, are not copied.", leader.front.Host)
	return leader.front, p
}

// refuseMember adds the reasons that apply only to a server of a zone.
func (p *Plan) refuseMember(m member, zone int) {
	if m.front.hasRemoteDatabase() {
		p.refuse("%s has its database on another machine, %s. The container would change that database outside of the Raft log, so --undo could not restore the zone. "+
			"Move the database to %s, or reduce the zone to one server with `onezone server-del %d ID` and set SERVER_ID = -1 there",
			m.Server, m.front.Database.Server, m.front.Host, zone)
	}
	if _, err := m.conf.single(); err != nil {
		p.refuse("%s on %s is not understood: %v", onedConfPath, m.front.Host, err)
	}
}

// floating returns the addresses that the hook of any server adds.
func (s survey) floating() []netip.Addr {
	var all []netip.Addr
	for _, m := range s.members {
		all = append(all, m.conf.floating()...)
	}
	slices.SortFunc(all, netip.Addr.Compare)
	return slices.Compact(all)
}

// released returns the addresses that no server may have after the switch. All servers get the same list, because a
// program such as keepalived may move an address between them.
func (s survey) released(service core.ServiceSpec, floating []netip.Addr) []netip.Addr {
	all := slices.Clone(floating)
	for _, prefix := range service.Network.Addresses {
		isInUse := slices.ContainsFunc(s.members, func(m member) bool { return m.front.has(prefix.Addr()) })
		if isInUse && !slices.Contains(all, prefix.Addr()) {
			all = append(all, prefix.Addr())
		}
	}
	return all
}

// floatingAddresses refuses a service that has none of the floating addresses, because hosts, guests and users reach
// the zone there.
func (p *Plan) floatingAddresses(floating []netip.Addr, service core.ServiceSpec) {
	lost := slices.DeleteFunc(slices.Clone(floating), func(address netip.Addr) bool {
		return slices.ContainsFunc(service.Network.Addresses, func(prefix netip.Prefix) bool { return prefix.Addr() == address })
	})
	switch {
	case len(lost) == 0:
	case len(lost) == len(floating):
		p.refuse("the service %s does not have the floating address of the zone, %s, which hosts, guests and users depend on. "+
			"Add it to addresses in [service.network] of the cluster document", service.Name, phrase.List(floating))
	default:
		p.note("No machine will have these floating addresses after the switch: %s. To keep them, add them to addresses in [service.network].", phrase.List(lost))
	}
}

// unitsToBar returns the active units of a server's front-end, and all other installed units of OpenNebula. A
// follower's hook stops OneFlow and others, but they would start at the next boot.
func unitsToBar(f Front, active []string) []string {
	all := slices.Clone(active)
	for _, unit := range slices.Sorted(maps.Keys(f.unitFiles)) {
		state := f.unitFiles[unit]
		canStart := !strings.HasPrefix(state, "masked") && state != "alias" && state != "bad" && !strings.Contains(unit, "@.")
		isOfOpenNebula := strings.HasPrefix(unit, "opennebula") && frontUnits.MatchString(unit)
		if canStart && isOfOpenNebula && !slices.Contains(all, unit) {
			all = append(all, unit)
		}
	}
	return all
}
