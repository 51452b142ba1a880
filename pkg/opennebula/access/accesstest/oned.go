package accesstest

import (
	"errors"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/xmlrpc"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/driver/oned/onedtest"
)

// Oned serves the model of package onedtest, with hosts that need no hypervisor. A test changes its fields directly.
type Oned struct {
	Mu    sync.Mutex
	Hosts []*Host
	VMs   []*VM
	onedtest.Site

	Mute   bool // it accepts connections, and does not answer
	Refuse int  // error code for each call
	Takes  time.Duration
	Calls  int

	model  onedtest.Cloud
	now    time.Time // of the step that the model is making
	steps  []step    // by time
	orders []string  // every call that changes something
	// before is called ahead of each call, without the mutex. oned refuses the call if it returns an error.
	before func(method string) error
}

// Host is a host of Oned.
type Host struct {
	onedtest.Host
	Dead    bool // its monitoring fails
	NoAgent bool // it sends no data, and keeps its state, until it has been offline
	Heard   time.Time
	Refuses int       // so many changes of its state
	Enabled time.Time // the next monitoring follows
}

// VM is a VM of Oned.
type VM struct {
	onedtest.VM
	Polled    time.Time // its newest data; zero: that of its host
	FailsLive bool      // its next live migration is accepted, and then fails
}

// Host returns the host with an ID.
func (o *Oned) Host(id int) *Host {
	return o.Hosts[slices.IndexFunc(o.Hosts, func(h *Host) bool { return h.ID == id })]
}

// AddHost adds a host that is monitored. The first one has the ID 1.
func (o *Oned) AddHost(name string) *Host {
	h := &Host{Host: onedtest.NewHost(len(o.Hosts)+1, name)}
	o.Hosts = append(o.Hosts, h)
	return h
}

// Lose makes the monitoring of a host fail.
func (h *Host) Lose() {
	h.Dead = true
	h.State = oned.HostError
}

// LoseAllBut makes the monitoring of all other hosts fail.
func (o *Oned) LoseAllBut(name string) {
	for _, h := range o.Hosts {
		h.Dead = false
		if h.Name != name {
			h.Lose()
		}
	}
}

// Add puts a VM on a host. It was started an hour ago. The first one has the ID 1.
func (o *Oned) Add(host, lcm int) *VM {
	vm := &VM{VM: onedtest.VM{ID: len(o.VMs) + 1}}
	o.VMs = append(o.VMs, vm)
	o.Put(vm, lcm, host)
	return vm
}

// Put gives a VM an active state, and a history of some hosts. The last one is its present host.
func (o *Oned) Put(vm *VM, lcm int, hosts ...int) {
	vm.Set(lcm)
	vm.Placements = nil
	since := time.Now().Add(-time.Hour)
	for _, id := range hosts {
		vm.Placements = append(vm.Placements, oned.Placement{Host: o.Host(id).Name, HostID: id, Start: since, Prolog: since, Run: since})
	}
}

func (o *Oned) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	call, err := onedtest.ReadCall(r.Body)
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	o.Mu.Lock()
	if o.Mute {
		o.Mu.Unlock()
		<-r.Context().Done()
		return
	}
	o.Calls++
	takes, before := o.Takes, o.before
	o.Mu.Unlock()
	if before != nil {
		err = before(call.Method)
	}
	time.Sleep(takes) // without the mutex, because calls arrive at the same time
	result := ""
	if err == nil {
		result, err = o.respond(call)
	}
	_, _ = io.WriteString(w, call.Response(result, err)) // the client may have given up
}

func (o *Oned) respond(call onedtest.Call) (string, error) {
	o.Mu.Lock()
	defer o.Mu.Unlock()
	o.advance()
	if o.Refuse != 0 {
		return "", &xmlrpc.Refusal{Code: o.Refuse, Text: "no"}
	}
	if result, isReading := o.model.Read(call); isReading {
		return result, nil
	}
	o.orders = append(o.orders, strings.Join(append([]string{strings.TrimPrefix(call.Method, "one.")}, call.Args...), " "))
	if call.Method == "one.host.status" {
		h := o.Host(call.Number(0))
		if h.Refuses > 0 {
			h.Refuses--
			return "", errors.New("the database is locked")
		}
		h.Enabled = time.Now()
	}
	result, err := o.model.Respond(call)
	o.Site = o.model.Site
	return result, err
}

// Where returns the host and state of each VM.
func (o *Oned) Where() string {
	o.Mu.Lock()
	defer o.Mu.Unlock()
	o.advance()
	var all []string
	for _, vm := range o.VMs {
		all = append(all, vm.Last().Host+" "+vm.StateName())
	}
	return strings.Join(all, ", ")
}

// Taken returns the calls that have changed something since the last call of Taken.
func (o *Oned) Taken() []string {
	o.Mu.Lock()
	defer o.Mu.Unlock()
	orders := o.orders
	o.orders = nil
	return orders
}

// Change changes OpenNebula while calls may arrive.
func (o *Oned) Change(f func()) {
	o.Mu.Lock()
	defer o.Mu.Unlock()
	f()
}

// Orders about the host n3, as Oned.Taken returns them.
const (
	SetOffline = "host.status 3 2"
	SetEnabled = "host.status 3 0"
	RemoveMark = `host.update 3 KEEPONE_DRAINED="" 1`
)
