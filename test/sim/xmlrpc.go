package sim

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"time"

	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/driver/oned/onedtest"
)

// This file serves the XML-RPC API of the model. The hook for hosts, drains, rolls, orderly stops and
// repairs use it through the real client.

// dialOned connects to oned. It reads one call and responds to it, while the simulator waits for the caller.
func (d *daemon) dialOned(context.Context, string, string) (net.Conn, error) {
	if !d.n.w.onedResponds(d.n) {
		return nil, errors.New("connection refused")
	}
	ours, theirs := net.Pipe()
	go d.serveCall(theirs)
	return ours, nil
}

func (d *daemon) serveCall(conn net.Conn) {
	defer conn.Close()
	request, err := http.ReadRequest(bufio.NewReader(conn))
	if err != nil {
		return
	}
	call, err := onedtest.ReadCall(request.Body)
	if err != nil {
		return
	}
	text := call.Response(d.respond(call))
	fmt.Fprintf(conn, "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Type: text/xml\r\nContent-Length: %d\r\n\r\n%s", len(text), text)
}

// respond carries out a call and returns its result. Without `guests` a command has no effect.
func (d *daemon) respond(call onedtest.Call) (string, error) {
	w := d.n.w
	if result, isReading := d.database().Read(call); isReading {
		return result, nil
	}
	if w.cloud == nil {
		return "", nil
	}
	return w.cloud.db.Respond(call)
}

// database returns what a call can read. It includes the hosts whose monitoring a scenario has made fail.
func (d *daemon) database() *onedtest.Cloud {
	w := d.n.w
	db := &onedtest.Cloud{Site: simulatedSite}
	for _, n := range w.kvmHosts() {
		var h onedtest.Host
		if w.cloud != nil {
			h = w.cloud.hosts[n.id].Host
			n.monitored = h.DataAt
		} else {
			if !n.isLost() && !w.clients.unplugged[d.n] {
				n.monitored = time.Unix(0, 0).Add(w.now).Truncate(30 * time.Second)
			}
			h = onedtest.NewHost(n.id, string(n.name))
			h.DataAt, h.AlsoCounts = n.monitored, []int{n.id} // its VM is not simulated
		}
		if n.inError && h.State == oned.HostMonitored {
			h.State = oned.HostError
		}
		db.Hosts = append(db.Hosts, &h)
	}
	if w.cloud != nil {
		db.VMs = w.cloud.db.VMs
	}
	return db
}

var simulatedSite = onedtest.Site{CephPool: "one"}

// kvmHosts returns the machines that are hosts of OpenNebula. Nodes are hosts only in a cluster with VMs.
func (w *World) kvmHosts() []*node {
	if w.cloud == nil {
		return w.hosts
	}
	var all []*node
	for _, n := range w.machines() {
		if !n.witness {
			all = append(all, n)
		}
	}
	return all
}
