package trial

import (
	"cmp"
	"encoding/json"
	"slices"

	"github.com/keepone-ha/keepone/pkg/cluster/table"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
)

// Table contains a row for each front-end. The holder writes it, and the restart reads it, also on the next holder.
var Table = table.Table[Results]{Name: "trials"}

// Results contains the valid result of each kind of VM on each host.
type Results struct {
	// Stamps contains the libvirt.Description.Stamp to which the results of a host belong, by its ID.
	Stamps map[int]string `json:",omitempty"`
	Kinds  []Kind         `json:",omitempty"` // the one with the most VMs first
	// IsCut means that there are more kinds than the row can contain.
	IsCut bool `json:",omitempty"`
}

// Kind is the VMs that share a trial.
type Kind struct {
	ID      string
	VMs     []int         // sorted
	Results []HostsResult `json:",omitempty"`
}

// HostsResult is a result with the hosts that have had it.
type HostsResult struct {
	libvirt.TrialResult
	Hosts []int
}

const (
	// MaxKinds limits the trials of one host, and so their load.
	MaxKinds = 1000
	// maxRow is the size of 20,000 VMs in MaxKinds kinds on 15 hosts, with room for failures.
	maxRow = 320 << 10
)

// Of returns the row of a front-end.
func Of(state *core.State, service core.ServiceName) Results {
	row, _ := Table.Get(state, string(service))
	return row.Value
}

// On returns the result on a host, or the zero value. k may be nil.
func (k *Kind) On(host int) libvirt.TrialResult {
	if k == nil {
		return libvirt.TrialResult{}
	}
	for _, r := range k.Results {
		if slices.Contains(r.Hosts, host) {
			return r.TrialResult
		}
	}
	return libvirt.TrialResult{}
}

func (k *Kind) add(host int, result libvirt.TrialResult) {
	at := slices.IndexFunc(k.Results, func(r HostsResult) bool { return r.TrialResult == result })
	if at < 0 {
		at = len(k.Results)
		k.Results = append(k.Results, HostsResult{TrialResult: result})
	}
	k.Results[at].Hosts = append(k.Results[at].Hosts, host)
}

// ByVM contains the kind of each VM that has one.
type ByVM map[int]*Kind

// ByVM returns an index of the results.
func (r Results) ByVM() ByVM {
	index := ByVM{}
	for i := range r.Kinds {
		for _, vm := range r.Kinds[i].VMs {
			index[vm] = &r.Kinds[i]
		}
	}
	return index
}

// limit sorts the kinds, and removes those with the fewest VMs until the row fits into maxSize bytes.
func (r *Results) limit(maxSize int) {
	slices.SortFunc(r.Kinds, func(a, b Kind) int {
		return cmp.Or(cmp.Compare(len(b.VMs), len(a.VMs)), cmp.Compare(a.VMs[0], b.VMs[0]))
	})
	size := sizeOf(Results{Stamps: r.Stamps, Kinds: []Kind{{}}, IsCut: true})
	for i, kind := range r.Kinds {
		size += sizeOf(kind) + len(",")
		if i == MaxKinds || size > min(maxSize, maxRow) {
			r.Kinds = r.Kinds[:i]
			r.IsCut = true
			return
		}
	}
}

func sizeOf(value any) int {
	text, _ := json.Marshal(value) // the types of this file can be encoded
	return len(text)
}
