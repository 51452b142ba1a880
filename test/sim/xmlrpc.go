package sim

import (
	"bufio"
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/drive/oned"
)

// This file is the XML-RPC API of the model's OpenNebula. The hook for hosts, drains, rolls and orderly stops use it
// through the real client.

// dialOned connects to oned. It reads one call and responds to it, while the simulator waits for the caller.
func (d *daemon) dialOned(context.Context, string, string) (net.Conn, error) {
	h := d.n.here[0]
	if !h.running || !h.answers() {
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
	var call struct {
		Method string `xml:"methodName"`
		Params []struct {
			Value struct {
				Text string `xml:",chardata"`
			} `xml:",any"`
		} `xml:"params>param>value"`
	}
	if err := xml.NewDecoder(request.Body).Decode(&call); err != nil {
		return
	}
	var args callArgs
	for _, p := range call.Params[1:] { // the first one is the login
		args = append(args, p.Value.Text)
	}
	var payload strings.Builder
	_ = xml.EscapeText(&payload, []byte(d.respond(call.Method, args))) // a Builder can't fail
	text := `<?xml version="1.0"?><methodResponse><params><param><value><array><data><value><boolean>1</boolean></value><value><string>` +
		payload.String() + `</string></value><value><i4>0</i4></value></data></array></value></param></params></methodResponse>`
	fmt.Fprintf(conn, "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Type: text/xml\r\nContent-Length: %d\r\n\r\n%s", len(text), text)
}

// callArgs are the arguments of a call.
type callArgs []string

func (a callArgs) number(i int) int {
	n, _ := strconv.Atoi(a[i]) // the real client has written it
	return n
}

// respond carries out a call and returns its result.
func (d *daemon) respond(method string, args callArgs) string {
	w := d.n.w
	for _, n := range w.kvmHosts() {
		if !n.isLost() && !w.clients.unplugged[d.n] {
			n.monitored = time.Unix(0, 0).Add(w.now).Truncate(30 * time.Second)
		}
	}
	switch method {
	case "one.hostpool.info":
		return w.hostPool()
	case "one.hostpool.monitoring":
		return w.hostMonitoring()
	case "one.vmpool.info":
		return w.cloud.vmPool()
	case "one.user.info":
		return "<USER><GROUPS><ID>0</ID></GROUPS></USER>"
	}
	if c := w.cloud; c != nil {
		switch method {
		case "one.host.status":
			c.setHost(c.hosts[args.number(0)], oned.HostStatus(args.number(1)))
		case "one.host.update":
			if value, found := strings.CutPrefix(args[1], "KEEPONE_DRAINED"); found {
				c.hosts[args.number(0)].drained = strings.Contains(value, "yes")
			}
		case "one.vm.action":
			c.act(c.vms[args.number(1)], args[0])
		}
	}
	return "<OPENNEBULA_CONFIGURATION></OPENNEBULA_CONFIGURATION>"
}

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

func (w *World) hostPool() string {
	var b strings.Builder
	for _, n := range w.kvmHosts() {
		state, vms, drained := oned.HostMonitored, "", ""
		if w.cloud != nil {
			h := w.cloud.hosts[n.id]
			state = h.state
			for _, id := range w.cloud.offer(h).VMs {
				vms += fmt.Sprintf("<ID>%d</ID>", id)
			}
			if h.drained {
				drained = "yes"
			}
		}
		if n.inError && state == oned.HostMonitored {
			state = oned.HostError
		}
		fmt.Fprintf(&b, "<HOST><ID>%d</ID><NAME>%s</NAME><STATE>%d</STATE><VMS>%s</VMS>", n.id, n.name, state, vms)
		fmt.Fprintf(&b, "<TEMPLATE><KEEPONE_DRAINED>%s</KEEPONE_DRAINED></TEMPLATE></HOST>", drained)
	}
	return "<HOST_POOL>" + b.String() + "</HOST_POOL>"
}

func (w *World) hostMonitoring() string {
	var b strings.Builder
	for _, n := range w.kvmHosts() {
		fmt.Fprintf(&b, "<MONITORING><TIMESTAMP>%d</TIMESTAMP><ID>%d</ID></MONITORING>", n.monitored.Unix(), n.id)
	}
	return "<MONITORING_DATA>" + b.String() + "</MONITORING_DATA>"
}

func (c *cloud) vmPool() string {
	if c == nil {
		return "<VM_POOL></VM_POOL>"
	}
	var b strings.Builder
	for _, g := range c.vms {
		resched := 0
		if g.resched {
			resched = 1
		}
		fmt.Fprintf(&b, "<VM><ID>%d</ID><NAME>%s</NAME><STATE>%d</STATE><LCM_STATE>%d</LCM_STATE><RESCHED>%d</RESCHED>", g.id, g.name(), g.d.State, g.d.LCM, resched)
		last := g.last()
		fmt.Fprintf(&b, "<HISTORY_RECORDS><HISTORY><HOSTNAME>%s</HOSTNAME><HID>%d</HID><ACTION>%d</ACTION></HISTORY></HISTORY_RECORDS></VM>", last.Host, last.HostID, last.Action)
	}
	return "<VM_POOL>" + b.String() + "</VM_POOL>"
}
