package status

import (
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/history"
)

// Schema is the version of all JSON output. Within a version, fields are only added.
const Schema = 1

// Status is the output of `keepone status -o json`.
type Status struct {
	Schema      int          `json:"schema"`
	Cluster     string       `json:"cluster"` // empty on a node that does not have the cluster's state yet
	Quorum      bool         `json:"quorum"`  // the leader confirmed its quorum for this response
	Leader      string       `json:"leader"`  // empty if there is none
	Manager     string       `json:"manager"` // from the cluster document
	Seen        Seen         `json:"seen"`
	Summary     Summary      `json:"summary"`               // the headline of the web page
	Maintenance *Maintenance `json:"maintenance,omitempty"` // missing if maintenance mode is off
	Nodes       []Node       `json:"nodes"`
	Hosts       []Host       `json:"hosts"` // standalone KVM hosts
	Services    []Service    `json:"services"`
	Requests    []Request    `json:"requests"` // requests that are still running
	// long operations that are still running, such as a backup. Missing if there are none
	Operations []Operation `json:"operations,omitempty"`
	Tolerance  Tolerance   `json:"tolerance"` // whether the cluster can lose any one machine now
	Problems   []Problem   `json:"problems"`  // the worst first
	Cards      []Card      `json:"cards"`     // the same problems grouped by cause, as people see them. The worst first
	Extra      api.Extra   `json:"-"`         // see Feature

	Features []Feature `json:"-"` // that have contributed

	unknownKinds []*Kind // see Problems.CannotTell
}

// Seen says which node collected the status, and when.
type Seen struct {
	By         string    `json:"by"` // the node that collected the status
	At         time.Time `json:"at"`
	FromLeader bool      `json:"fromLeader"` // false if this is the view of one node, which may be outdated
}

// Maintenance describes the active maintenance mode.
type Maintenance struct {
	Until  string `json:"until"`
	Reason string `json:"reason"` // who started it
	// keepone has started it for a shutdown of the cluster, and ends it by itself
	ForShutdown bool `json:"forShutdown"`
}

// Node is one member.
type Node struct {
	Name  string `json:"name"`
	State string `json:"state"` // "new", "online", "suspect", "down" or "fenced"
	// what keepone can say about it now: "up", "may-be-down", "off" or "not-known"
	Condition Condition `json:"condition"`
	Reason    string    `json:"reason"`          // why the node is in this state
	Since     string    `json:"since"`           // when the node entered this state
	Standby   bool      `json:"standby"`         // it is drained
	Witness   bool      `json:"witness"`         // it votes, but runs no service
	Voter     bool      `json:"voter"`           // it has a vote in Raft now
	Heard     bool      `json:"heard"`           // a heartbeat arrived within "timing.suspect"
	Silent    float64   `json:"silentSeconds"`   // time since its last heartbeat
	Daemon    bool      `json:"daemon"`          // keeponed runs, according to its guard
	Watchdog  float64   `json:"watchdogSeconds"` // timeout of its armed watchdog. 0: none is armed
	Links     []Link    `json:"links"`
	// "ready" (another node can use it), "not tried", "none", or the problem
	BMC string `json:"bmc"`
	// whether the BMC certainly belongs to this node: "checked", "not checked", "not tried" or
	// "none"
	Identity string    `json:"bmcIdentity"`
	Fencing  []Fencing `json:"fencing"` // for each service that may run on the node, if a leader responds
	Storage  []Storage `json:"storage"` // for each service that may run on it
	// its connection to the network of each such service. Empty if it does not report
	Uplinks  []Uplink `json:"uplinks"`
	Instance string   `json:"instance"` // its boot ID

	CertificateEnds string `json:"certificateEnds"` // when its certificate expires. The node keeps working after that
	// why keepone leaves the machine alone although it is silent. Missing otherwise
	Spared *Verdict `json:"spared,omitempty"`

	// CanPowerOn means that keepone has a device that starts the node if it is off.
	CanPowerOn bool `json:"-"`
}

// Link is one of a node's links, as seen by its heartbeats.
type Link struct {
	Address string  `json:"address"`
	Up      bool    `json:"up"`
	Silent  float64 `json:"silentSeconds"` // -1: no heartbeat ever
}

// Fencing says whether a node could be fenced for a service if it were lost now.
type Fencing struct {
	Service  string `json:"service"`
	Possible bool   `json:"possible"` // the node could be fenced if it were lost now
	Tried    bool   `json:"tried"`    // false if not tested yet
	Reason   string `json:"reason"`   // the proofs that are not possible
}

// Storage says whether a node could run a service now.
type Storage struct {
	Service string `json:"service"`
	Ready   bool   `json:"ready"` // the node can run the service now
	Reason  string `json:"reason"`
}

// Service is one service.
type Service struct {
	Name string `json:"name"`
	// "running", "starting", "waiting", "failed", "promoted", "stopping", "contained", "fencing",
	// "lost", "stopped" or "blocked"
	State string `json:"state"`
	// what keepone can say about it now: "running", "paused", "may-be-down", "down", "stopped" or "not-known"
	Condition Condition `json:"condition"`
	Holder    string    `json:"holder"` // the node that runs it. Empty: none
	Epoch     uint64    `json:"epoch"`  // number of its latest assignment to a node
	Since     string    `json:"since"`  // when the service entered this state
	Reason    string    `json:"reason"` // why the service is in this state
	// nodes that can take over now, the best first. Under Pacemaker only those on which Pacemaker would start the
	// service
	Next      []string `json:"next"`
	Addresses []string `json:"addresses"`
	VLAN      int      `json:"vlan,omitempty"` // of its addresses. Missing if none is configured
	// the cache of its volume on the holder. Missing if there is none, or if the holder does not report
	Cache *Cache `json:"cache,omitempty"`

	// true while it is "starting" and its container runs already. Otherwise missing
	Booting bool `json:"booting,omitempty"`
	// its most recent start. Missing if the service does not run, or if the history does not reach back that far
	LastStart *LastStart `json:"lastStart,omitempty"`
	Extra     api.Extra  `json:"-"` // see Feature

	Subject   string `json:"-"` // its name in a sentence
	DownSince string `json:"-"` // when it last responded, if it should run and does not
	// downFor is in cluster time, because a wall clock may have been set meanwhile.
	downFor      time.Duration
	HolderSilent bool   `json:"-"` // no heartbeat from its holder
	Software     string `json:"-"` // see core.Spec.Software

	detail stateDetail
}

// Cache is the cache of a service's volume on its holder.
type Cache struct {
	State   string  `json:"state"` // "working", or "degraded": the volume is used without it
	Reason  string  `json:"reason"`
	HitRate float64 `json:"hitRate"` // share of the reads since the activation that the cache served
	Used    uint64  `json:"usedBytes"`
	Size    uint64  `json:"sizeBytes"`
	Dirty   uint64  `json:"dirtyBytes"` // not in the image yet: always 0
	Hits    uint64  `json:"readHits"`
	Misses  uint64  `json:"readMisses"`
}

// The states of a cache.
const (
	CacheWorking  = "working"
	CacheDegraded = "degraded"
)

// The states of a service.
const (
	StateRunning   = "running"
	StateStarting  = "starting"
	StatePromoted  = "promoted" // under Pacemaker: the volume is mapped, the container does not run
	StateFailed    = "failed"   // it is started again
	StateStopping  = "stopping"
	StateContained = "contained" // its processes have exited, its storage client has yet to be cut off
	StateFencing   = "fencing"   // its holder is lost and is being fenced
	StateLost      = "lost"      // its holder is lost and is not being fenced, usually because of maintenance mode
	StateStopped   = "stopped"   // by an operator
	StateBlocked   = "blocked"   // it can't be started
	StateWaiting   = "waiting"   // it will be started
)

// ServiceStates lists the states of a service.
var ServiceStates = []string{
	StateRunning, StateStarting, StatePromoted, StateFailed, StateStopping, StateContained, StateFencing, StateLost, StateStopped, StateBlocked, StateWaiting,
}

// Request is a request that is still running.
type Request struct {
	ID   uint64 `json:"id"`
	What string `json:"what"`
	By   string `json:"by"`
	Now  string `json:"now"` // its progress
}

// Problem is one problem.
type Problem struct {
	// "cluster", "node NAME", "host NAME", "service NAME", "pacemaker" or "resource NAME"
	About string `json:"about"`
	Text  string `json:"text"`
	Next  string `json:"next"` // what to do
	// "info", "warning", or "critical": a service is down, or nothing can be started or moved
	Severity core.Severity `json:"severity"`
	Card     string        `json:"card"`  // ID of the card that shows it
	Muted    bool          `json:"muted"` // by "keepone mute", or because planned work causes it

	Finding `json:"-"` // from which the other fields are made

	cause string // see builder.causeOf
	// isExpected means that planned work causes the problem. Severity stays as it is, because the checks of a roll depend on it.
	isExpected bool
}

// NewStatus returns the status for a daemon's response.
func NewStatus(snapshot api.Snapshot, features []Feature) Status {
	b := builder{state: snapshot.State, facts: snapshot.Facts, clock: NewWallClock(snapshot.State.History)}
	s := Status{
		Schema: Schema, Cluster: b.state.Spec.Cluster, Quorum: b.facts.Quorum, Leader: string(b.facts.Leader),
		Manager: string(b.state.Spec.Manager),
		Seen:    Seen{By: string(b.seenBy()), At: b.facts.At, FromLeader: !b.facts.FromFollower},
		Nodes:   []Node{}, Hosts: []Host{}, Services: []Service{}, Requests: []Request{}, Problems: []Problem{},
		Features: features,
	}
	if m := b.state.Maintenance; m.On {
		s.Maintenance = &Maintenance{Until: b.clock.Text(m.End), Reason: m.Reason, ForShutdown: history.PlanOf(m.Reason) == history.PlanPower}
	}
	for _, name := range b.state.NodeNames() {
		node := b.node(b.state.Nodes[name])
		node.Spared, node.Condition = b.spared(name), b.conditionOfNode(b.state.Nodes[name])
		s.Nodes = append(s.Nodes, node)
	}
	for _, spec := range b.state.Spec.Hosts {
		host := b.host(spec)
		host.Spared, host.Condition = b.spared(spec.Name), b.conditionOfHost(host)
		s.Hosts = append(s.Hosts, host)
	}
	excluded := ExcludedNodes(snapshot, features)
	for _, name := range b.services() {
		svc := b.service(b.state.Services[name])
		svc.Next = slices.DeleteFunc(svc.Next, func(node string) bool { return excluded[core.NodeName(node)] != "" })
		svc.Condition = b.conditionOfService(svc)
		s.Services = append(s.Services, svc)
	}
	for _, r := range b.state.Requests {
		if r.State == core.RequestOpen {
			s.Requests = append(s.Requests, Request{ID: r.ID, What: requestText(r), By: r.By, Now: r.Answer})
		}
	}
	s.Operations = b.operations()
	for _, f := range features {
		if f.Describe != nil {
			f.Describe(snapshot, &s)
		}
	}
	s.Tolerance = b.tolerance(s)
	found := b.problems(s)
	s.Problems, s.unknownKinds = found.All(), found.unknown
	s.Cards = b.cards(s)
	s.Summary = s.summary()
	return s
}

type builder struct {
	state core.State
	facts api.Facts
	clock WallClock
}

func (b builder) snapshot() api.Snapshot { return api.Snapshot{State: b.state, Facts: b.facts} }

func (b builder) seenBy() core.NodeName {
	if b.facts.View.Self != "" {
		return b.facts.View.Self
	}
	return b.facts.Self
}

// services returns the services in the cluster document, and removed ones that a node still holds.
// State keeps removed services because of their epochs.
func (b builder) services() []core.ServiceName {
	return slices.DeleteFunc(b.state.ServiceNames(), func(name core.ServiceName) bool {
		return b.state.Spec.Service(name) == nil && b.state.Services[name].Grant == nil
	})
}

func (b builder) node(node core.Node) Node {
	view := b.facts.View.Nodes[node.Name]
	out := Node{
		Name: string(node.Name), State: string(node.State), Reason: node.Reason, Since: b.clock.Text(node.Since),
		Standby: node.Standby, Heard: view.Live == core.LiveOnline, Silent: Seconds(view.Silent), Daemon: view.Daemon,
		Watchdog: Seconds(view.Watchdog), Instance: string(node.BootID), BMC: "none", Identity: "none", Links: []Link{}, Storage: []Storage{}, Fencing: []Fencing{}, Uplinks: []Uplink{},
	}
	spec := b.state.Spec.Node(node.Name)
	if spec == nil {
		return out
	}
	out.Witness = spec.Witness
	out.CanPowerOn = b.state.CanPowerOn(node.Name)
	out.CertificateEnds = b.certificateEnds(node.Name)
	out.Voter = slices.Contains(b.facts.View.Voters, node.Name)
	for i, address := range spec.Links {
		silent, ok := b.facts.Links[node.Name][i]
		link := Link{Address: address.String(), Silent: -1}
		if ok {
			link.Silent, link.Up = Seconds(silent), silent <= b.state.Spec.Timing.Suspect && !b.linkDiffers(node.Name, i)
		}
		out.Links = append(out.Links, link)
	}
	if spec.BMC != nil {
		out.BMC = b.bmc(node.Name)
	}
	out.Identity, _ = b.identity(node.Name)
	out.Fencing = append(out.Fencing, b.fencing(node.Name)...)
	out.Uplinks = b.uplinks(node.Name)
	for _, name := range b.state.ServiceNames() {
		if b.eligible(node.Name, name) && view.Report != nil {
			ready := view.Report.Ready[name]
			out.Storage = append(out.Storage, Storage{Service: string(name), Ready: ready.OK, Reason: ready.Reason})
		}
	}
	return out
}

// bmc returns "ready", "not tried", or what is wrong with the BMC of a node or host.
func (b builder) bmc(name core.NodeName) string {
	if problem := b.facts.BMC[name]; problem != "" {
		return problem
	}
	if _, tried := b.state.BMCProblem(b.facts.View, name); !tried && !b.facts.FromFollower {
		return NotTried // only the leader knows the tests of other nodes
	}
	return "ready"
}

// fencing returns for each service of a node whether the node could be fenced for it. Only the
// leader has the reports that this needs.
func (b builder) fencing(node core.NodeName) []Fencing {
	var list []Fencing
	for _, name := range b.state.ServiceNames() {
		if b.facts.FromFollower || !b.eligible(node, name) {
			continue
		}
		p := core.Fenceable(b.state, b.facts.View, node, name)
		list = append(list, Fencing{Service: string(name), Possible: p.OK, Tried: p.Known, Reason: p.Problem})
	}
	return list
}

// eligible reports whether the cluster document allows the service on the node.
func (b builder) eligible(node core.NodeName, service core.ServiceName) bool {
	return b.state.Spec.MayHold(node, service)
}

func (b builder) service(svc core.Service) Service {
	out := Service{Name: string(svc.Name), Epoch: uint64(svc.Epoch), Next: []string{}, Addresses: []string{}}
	now := b.serviceState(svc)
	out.State, out.Reason = now.state, now.reason
	out.detail = now.detail
	if svc.Grant != nil {
		out.Holder, out.Since = string(svc.Grant.Node), b.clock.Text(svc.Grant.Since)
		out.Cache = b.cache(svc.Grant.Node, svc.Name)
		out.HolderSilent = b.facts.View.Nodes[svc.Grant.Node].Live != core.LiveOnline
	}
	out.Subject = history.Subject(b.state.Spec, svc.Name)
	if since, stopped := b.stoppedByGuard(svc); stopped {
		out.Since, out.DownSince = since, since
	} else if since, down := b.downSince(svc, out.State); down {
		out.DownSince = b.clock.Text(since)
		out.downFor = b.facts.Now.Sub(since)
		if out.isDown() {
			out.Since = out.DownSince
		}
	}
	b.addStart(&out)
	if spec := b.state.Spec.Service(svc.Name); spec != nil {
		for _, prefix := range spec.Network.Addresses {
			out.Addresses = append(out.Addresses, prefix.Addr().String())
		}
		out.VLAN = spec.Network.VLAN
		found, _ := core.Candidates(b.state, b.facts.View, b.facts.Now, spec.Name, core.NodeName(out.Holder))
		for _, name := range b.facts.Forecast.Successors(core.NodeName(out.Holder), spec.Name, found) {
			out.Next = append(out.Next, string(name))
		}
	}
	return out
}

func (b builder) cache(holder core.NodeName, service core.ServiceName) *Cache {
	report := b.facts.View.Nodes[holder].Report
	if report == nil {
		return nil
	}
	is, has := report.Caches[service]
	if !has {
		return nil
	}
	c := &Cache{State: CacheWorking, Reason: is.Problem, Used: is.Used, Size: is.Size, Dirty: is.Dirty, Hits: is.ReadHits, Misses: is.ReadMisses}
	if is.Problem != "" {
		c.State = CacheDegraded
	}
	if reads := is.ReadHits + is.ReadMisses; reads > 0 {
		c.HitRate = math.Round(float64(is.ReadHits)/float64(reads)*1000) / 1000
	}
	return c
}

func requestText(r core.Request) string {
	text := string(r.Kind)
	if r.Service != "" {
		text += " " + string(r.Service)
	}
	if r.Node != "" {
		text += " " + string(r.Node)
	}
	return text
}

// Seconds returns a duration in the format of the JSON output: seconds, with millisecond precision.
func Seconds(d time.Duration) float64 {
	return float64(d.Round(time.Millisecond)) / float64(time.Second)
}

// Operation is a long operation on a service that is still running, such as a backup.
type Operation struct {
	What    string `json:"what"`
	Service string `json:"service"`
	Node    string `json:"node"` // the node that runs the operation
	By      string `json:"by"`   // empty if it is part of another operation
	Since   string `json:"since"`
}

// operations returns the operations that are running on services. Requests are listed separately.
func (b builder) operations() (all []Operation) {
	for _, name := range b.services() {
		for _, o := range b.state.RunningOperations(name) {
			if o.Token != "" && o.By != "" {
				all = append(all, Operation{What: string(o.Kind), Service: string(name), Node: string(o.Node), By: o.By, Since: b.clock.Text(o.Began)})
			}
		}
	}
	return all
}

// Sorted returns the status with its nodes, hosts and services in natural order, such as n2 before n10.
func (s Status) Sorted() Status {
	s.Nodes = slices.SortedFunc(slices.Values(s.Nodes), func(a, b Node) int { return terminal.CompareNames(a.Name, b.Name) })
	s.Hosts = slices.SortedFunc(slices.Values(s.Hosts), func(a, b Host) int { return terminal.CompareNames(a.Name, b.Name) })
	s.Services = slices.SortedFunc(slices.Values(s.Services), func(a, b Service) int { return terminal.CompareNames(a.Name, b.Name) })
	return s
}

// HasProblem reports whether there is a problem about something, such as "node n1".
func (s Status) HasProblem(about string) bool {
	return slices.ContainsFunc(s.Problems, func(p Problem) bool { return p.About == about })
}

// LinksText returns how many links of the node are up, such as "2 of 2".
func (n Node) LinksText() string {
	up := 0
	for _, link := range n.Links {
		if link.Up {
			up++
		}
	}
	return fmt.Sprintf("%d of %d", up, len(n.Links))
}
