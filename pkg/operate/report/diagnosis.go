package report

import (
	"net/netip"
	"time"

	"github.com/keepone-ha/keepone/internal/operate/diagnosis"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/operate/op"
)

// This file exports package diagnosis, which documents each name.

// The parts of a status, and of a fence check.
type (
	Tolerance        = diagnosis.Tolerance
	ToleranceAnswer  = diagnosis.ToleranceAnswer
	Gap              = diagnosis.Gap
	Alert            = diagnosis.Alert
	Card             = diagnosis.Card
	Manual           = diagnosis.Manual
	Feature          = diagnosis.Feature
	Member           = diagnosis.Member
	Metric           = diagnosis.Metric
	Gauge            = diagnosis.Gauge
	Rank             = diagnosis.Rank
	Problems         = diagnosis.Problems
	FenceCheck       = diagnosis.FenceCheck
	FenceCheckNode   = diagnosis.FenceCheckNode
	FenceCheckResult = diagnosis.FenceCheckResult
	CutOffCheck      = diagnosis.CutOffCheck
	Finding          = diagnosis.Finding
	Expected         = diagnosis.Expected
	Subject          = diagnosis.Subject
	SubjectKind      = diagnosis.SubjectKind
	Title            = diagnosis.Title
	Verdict          = diagnosis.Verdict
	Host             = diagnosis.Host
	StoredMute       = diagnosis.StoredMute
	Muted            = diagnosis.Muted
	MuteList         = diagnosis.MuteList
	LastStart        = diagnosis.LastStart
	Status           = diagnosis.Status
	Seen             = diagnosis.Seen
	Maintenance      = diagnosis.Maintenance
	Node             = diagnosis.Node
	Link             = diagnosis.Link
	Fencing          = diagnosis.Fencing
	Storage          = diagnosis.Storage
	Service          = diagnosis.Service
	Cache            = diagnosis.Cache
	Request          = diagnosis.Request
	Problem          = diagnosis.Problem
	Operation        = diagnosis.Operation
	Uplink           = diagnosis.Uplink
)

// The kinds, ranks, subjects and states.
const (
	ToleranceYes       = diagnosis.ToleranceYes
	ToleranceNo        = diagnosis.ToleranceNo
	ToleranceUnknown   = diagnosis.ToleranceUnknown
	KindTolerance      = diagnosis.KindTolerance
	KindQuorum         = diagnosis.KindQuorum
	KindLost           = diagnosis.KindLost
	KindBMC            = diagnosis.KindBMC
	KindStorage        = diagnosis.KindStorage
	KindNetwork        = diagnosis.KindNetwork
	KindBackup         = diagnosis.KindBackup
	KindDrained        = diagnosis.KindDrained
	KindGuests         = diagnosis.KindGuests
	KindPower          = diagnosis.KindPower
	KindDriver         = diagnosis.KindDriver
	KindMonitoring     = diagnosis.KindMonitoring
	RankNoQuorum       = diagnosis.RankNoQuorum
	RankServiceDown    = diagnosis.RankServiceDown
	RankNodeLost       = diagnosis.RankNodeLost
	RankAtRisk         = diagnosis.RankAtRisk
	RankMinor          = diagnosis.RankMinor
	RankNotice         = diagnosis.RankNotice
	SubjectCluster     = diagnosis.SubjectCluster
	SubjectNode        = diagnosis.SubjectNode
	SubjectHost        = diagnosis.SubjectHost
	SubjectService     = diagnosis.SubjectService
	SubjectPacemaker   = diagnosis.SubjectPacemaker
	SubjectResource    = diagnosis.SubjectResource
	HostOnline         = diagnosis.HostOnline
	HostSilent         = diagnosis.HostSilent
	HostNotWatched     = diagnosis.HostNotWatched
	HostOff            = diagnosis.HostOff
	HostFenced         = diagnosis.HostFenced
	LinkMismatchAdvice = diagnosis.LinkMismatchAdvice
	Schema             = diagnosis.Schema
	CacheWorking       = diagnosis.CacheWorking
	CacheDegraded      = diagnosis.CacheDegraded
	StateRunning       = diagnosis.StateRunning
	StateStarting      = diagnosis.StateStarting
	StatePromoted      = diagnosis.StatePromoted
	StateFailed        = diagnosis.StateFailed
	StateStopping      = diagnosis.StateStopping
	StateContained     = diagnosis.StateContained
	StateFencing       = diagnosis.StateFencing
	StateLost          = diagnosis.StateLost
	StateStopped       = diagnosis.StateStopped
	StateBlocked       = diagnosis.StateBlocked
	StateWaiting       = diagnosis.StateWaiting
)

// The lists and tables.
var (
	HostStates    = diagnosis.HostStates
	MuteTable     = diagnosis.MuteTable
	ShutdownTable = diagnosis.ShutdownTable
	ServiceStates = diagnosis.ServiceStates
)

// CardID returns the ID of the card for a kind of problem of a node, a host or a service.
func CardID[Name ~string](kind string, name Name) string { return diagnosis.CardID(kind, name) }

// Number returns the gauge value of a boolean: 1 or 0.
func Number(fact bool) float64 { return diagnosis.Number(fact) }

// NewFenceCheck returns the FenceCheck for a daemon's response.
func NewFenceCheck(c op.FenceCheck) FenceCheck { return diagnosis.NewFenceCheck(c, nil) }

// NewFenceCheckWithFeatures is NewFenceCheck with the features' part of the Tolerance.
func NewFenceCheckWithFeatures(c op.FenceCheck, features []Feature) FenceCheck {
	return diagnosis.NewFenceCheck(c, features)
}

// AboutCluster returns the subject of a problem of the whole cluster.
func AboutCluster() Subject { return diagnosis.AboutCluster() }

// AboutNode returns a node as a subject.
func AboutNode[Name ~string](name Name) Subject { return diagnosis.AboutNode(name) }

// AboutHost returns a KVM host as a subject.
func AboutHost[Name ~string](name Name) Subject { return diagnosis.AboutHost(name) }

// AboutService returns a service as a subject.
func AboutService[Name ~string](name Name) Subject { return diagnosis.AboutService(name) }

// It returns a title that continues its subject.
func It(format string, args ...any) Title { return diagnosis.It(format, args...) }

// Its returns a title about a part of its subject.
func Its(format string, args ...any) Title { return diagnosis.Its(format, args...) }

// Fact returns a title that follows its subject after a colon.
func Fact(format string, args ...any) Title { return diagnosis.Fact(format, args...) }

// Complete returns a title that names its subject itself, such as "2 VMs of n1 are down".
func Complete(format string, args ...any) Title { return diagnosis.Complete(format, args...) }

// SkipWait returns a sentence with the command that ends the wait for a silent machine.
func SkipWait(s *core.State, machine core.NodeName) string { return diagnosis.SkipWait(s, machine) }

// DeviceFindings returns what the checks of the nodes have found about fence devices that can be used: a device that fails while another one works, and reasons why a power-off or its proof may fail.
func DeviceFindings(state *core.State, view core.View, table string, name core.NodeName) []Problem {
	return diagnosis.DeviceFindings(state, view, table, name)
}

// LinkMismatches returns a sentence for each link on which a node's address differs from the cluster document.
func LinkMismatches(uses, wants []netip.Addr) []string { return diagnosis.LinkMismatches(uses, wants) }

// Mutes returns the mutes that have not expired.
func Mutes(s *core.State, now core.Time) MuteList { return diagnosis.Mutes(s, now) }

// WithPowerOn returns a step that advises to power a machine on.
func WithPowerOn(step, machine string, hasDevice bool) string {
	return diagnosis.WithPowerOn(step, machine, hasDevice)
}

// WasShutDown reports whether a node that fell silent at the given time had announced a shutdown.
func WasShutDown(s *core.State, node core.NodeName, silent core.Time) bool {
	return diagnosis.WasShutDown(s, node, silent)
}

// NewStatus returns the status for a daemon's response.
func NewStatus(snapshot op.Snapshot, features []Feature) Status {
	return diagnosis.NewStatus(snapshot, features)
}

// Seconds returns a duration in the format of the JSON output: seconds, with millisecond precision.
func Seconds(d time.Duration) float64 { return diagnosis.Seconds(d) }
