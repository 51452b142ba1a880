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

	"github.com/keepone-ha/keepone/pkg/base/xmlrpc"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
)

// This file is the XML-RPC API of the model's OpenNebula. The hook for hosts, drains, rolls, orderly stops and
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
	result, err := d.respond(call.Method, args)
	ok, code := 1, 0
	if refusal, is := errors.AsType[*xmlrpc.Refusal](err); is {
		ok, code, result = 0, refusal.Code, refusal.Text
	}
	var escaped strings.Builder
	_ = xml.EscapeText(&escaped, []byte(result)) // a Builder can't fail
	text := fmt.Sprintf(`<?xml version="1.0"?><methodResponse><params><param><value><array><data><value><boolean>%d</boolean></value>`+
		`<value><string>%s</string></value><value><i4>%d</i4></value></data></array></value></param></params></methodResponse>`, ok, escaped.String(), code)
	fmt.Fprintf(conn, "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Type: text/xml\r\nContent-Length: %d\r\n\r\n%s", len(text), text)
}

// callArgs are the arguments of a call.
type callArgs []string

func (a callArgs) number(i int) int {
	n, _ := strconv.Atoi(a[i]) // the real client has written it
	return n
}

// respond carries out a call and returns its result. An error is an *xmlrpc.Refusal.
func (d *daemon) respond(method string, args callArgs) (string, error) {
	w := d.n.w
	for _, n := range w.kvmHosts() {
		if w.cloud != nil {
			n.monitored = w.cloud.hosts[n.id].dataAt
		} else if !n.isLost() && !w.clients.unplugged[d.n] {
			n.monitored = time.Unix(0, 0).Add(w.now).Truncate(30 * time.Second)
		}
	}
	switch method {
	case "one.hostpool.info":
		return w.hostPool(), nil
	case "one.hostpool.monitoring":
		return w.hostMonitoring(), nil
	case "one.vmpool.info":
		return w.cloud.vmPool(), nil
	case "one.datastorepool.info":
		return "<DATASTORE_POOL><DATASTORE><ID>0</ID><TM_MAD>ceph</TM_MAD><TEMPLATE><SHARED>YES</SHARED></TEMPLATE></DATASTORE></DATASTORE_POOL>", nil
	case "one.clusterpool.info":
		return "<CLUSTER_POOL></CLUSTER_POOL>", nil
	case "one.vmgrouppool.info":
		return "<VM_GROUP_POOL></VM_GROUP_POOL>", nil
	case "one.backupjobpool.info":
		return "<BACKUPJOB_POOL></BACKUPJOB_POOL>", nil
	case "one.documentpool.info":
		return "<DOCUMENT_POOL></DOCUMENT_POOL>", nil
	case "one.cluster.info":
		return "<CLUSTER></CLUSTER>", nil
	case "one.vdcpool.info":
		return "<VDC_POOL></VDC_POOL>", nil
	case "one.user.info":
		return "<USER><GROUPS><ID>0</ID></GROUPS></USER>", nil
	case "one.system.config":
		return "<OPENNEBULA_CONFIGURATION></OPENNEBULA_CONFIGURATION>", nil
	}
	if w.cloud == nil {
		return "", nil
	}
	return w.cloud.respond(method, args)
}

// respond carries out a call about one host or VM.
func (c *cloud) respond(method string, args callArgs) (string, error) {
	switch method {
	case "one.host.status":
		c.setHost(c.hosts[args.number(0)], oned.HostStatus(args.number(1)))
		return "", nil
	case "one.host.update":
		name, value, _ := strings.Cut(args[1], "=")
		c.mark(c.hosts[args.number(0)], name, strings.Trim(value, `"`))
		return "", nil
	case "one.vm.info":
		return c.vms[args.number(0)].xml(), nil
	case "one.vm.action":
		return "", c.act(c.vms[args.number(1)], args[0])
	case "one.vm.migrate":
		if args[2] == "1" {
			return "", c.migrateOnRequest(c.vms[args.number(0)], c.hosts[args.number(1)])
		}
		return "", c.migrate(c.vms[args.number(0)], c.hosts[args.number(1)])
	case "one.vm.recover":
		return "", c.recoverVM(c.vms[args.number(0)], oned.Recovery(args.number(1)))
	case "one.vm.lock":
		return "", c.setLock(c.vms[args.number(0)], oned.Lock(args.number(1)))
	case "one.vm.unlock":
		return "", c.setLock(c.vms[args.number(0)], oned.Unlocked)
	}
	return "", refuse("the simulator does not know the method %s", method)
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
		offer := oned.Offer{Host: oned.Host{State: oned.HostMonitored, VMs: []int{n.id}}} // without `guests`, its VM is not simulated
		var marks map[string]string
		if w.cloud != nil {
			offer, marks = w.cloud.offer(w.cloud.hosts[n.id]), w.cloud.hosts[n.id].marks
		}
		if n.inError && offer.State == oned.HostMonitored {
			offer.State = oned.HostError
		}
		fmt.Fprintf(&b, "<HOST><ID>%d</ID><NAME>%s</NAME><STATE>%d</STATE><VM_MAD>kvm</VM_MAD>", n.id, n.name, offer.State)
		fmt.Fprintf(&b, "<HOST_SHARE><MAX_MEM>%d</MAX_MEM></HOST_SHARE><VMS>", offer.Free.Memory)
		for _, id := range offer.VMs {
			fmt.Fprintf(&b, "<ID>%d</ID>", id)
		}
		b.WriteString("</VMS><TEMPLATE>")
		for name, value := range marks {
			fmt.Fprintf(&b, "<%s>%s</%[1]s>", name, value)
		}
		b.WriteString("</TEMPLATE></HOST>")
	}
	return "<HOST_POOL>" + b.String() + "</HOST_POOL>"
}

func (w *World) hostMonitoring() string {
	var b strings.Builder
	for _, n := range w.kvmHosts() {
		fmt.Fprintf(&b, "<MONITORING><TIMESTAMP>%d</TIMESTAMP><ID>%d</ID></MONITORING>", max(n.monitored.Unix(), 0), n.id)
	}
	return "<MONITORING_DATA>" + b.String() + "</MONITORING_DATA>"
}

func (c *cloud) vmPool() string {
	if c == nil {
		return "<VM_POOL></VM_POOL>"
	}
	var b strings.Builder
	for _, g := range c.vms {
		if g.d.State == oned.StateDone {
			continue
		}
		b.WriteString("<VM>")
		g.writeState(&b)
		last := g.last()
		fmt.Fprintf(&b, "<HISTORY_RECORDS><HISTORY><HOSTNAME>%s</HOSTNAME><HID>%d</HID><ACTION>%d</ACTION></HISTORY></HISTORY_RECORDS></VM>", last.Host, last.HostID, last.Action)
	}
	return "<VM_POOL>" + b.String() + "</VM_POOL>"
}

// writeState writes what the short and the long form of a VM have in common.
func (g *simVM) writeState(b *strings.Builder) {
	fmt.Fprintf(b, "<ID>%d</ID><NAME>%s</NAME><STATE>%d</STATE><LCM_STATE>%d</LCM_STATE><RESCHED>%d</RESCHED>", g.id, g.name(), g.d.State, g.d.LCM, bit(g.d.Resched))
	if g.d.Lock != oned.Unlocked {
		fmt.Fprintf(b, "<LOCK><LOCKED>%d</LOCKED></LOCK>", g.d.Lock)
	}
}

// xml returns the long form of a VM.
func (g *simVM) xml() string {
	var b strings.Builder
	g.writeState(&b)
	fmt.Fprintf(&b, "<USER_TEMPLATE><ERROR>%s</ERROR><KEEPONE_PRIORITY>%d</KEEPONE_PRIORITY></USER_TEMPLATE>", g.d.Message, g.d.Needs.Priority)
	fmt.Fprintf(&b, "<TEMPLATE><MEMORY>%d</MEMORY>", vmMemory>>10)
	for _, disk := range g.d.Needs.Images {
		fmt.Fprintf(&b, "<DISK><DISK_ID>0</DISK_ID><PERSISTENT>YES</PERSISTENT><TYPE>RBD</TYPE><TM_MAD>ceph</TM_MAD><SOURCE>%s</SOURCE></DISK>", disk)
	}
	b.WriteString("</TEMPLATE><HISTORY_RECORDS>")
	seconds := func(t time.Time) int64 { return max(t.Unix(), 0) }
	for _, p := range g.d.Placements {
		fmt.Fprintf(&b, "<HISTORY><HOSTNAME>%s</HOSTNAME><HID>%d</HID><TM_MAD>%s</TM_MAD><ACTION>%d</ACTION>", p.Host, p.HostID, p.Driver, p.Action)
		fmt.Fprintf(&b, "<STIME>%d</STIME><PSTIME>%d</PSTIME><RSTIME>%d</RSTIME><RETIME>%d</RETIME></HISTORY>",
			seconds(p.Start), seconds(p.Prolog), seconds(p.Run), seconds(p.RunEnd))
	}
	return "<VM>" + b.String() + "</HISTORY_RECORDS></VM>"
}

// migrateOnRequest carries out a live one.vm.migrate. Like OpenNebula, it starts a VM in the state UNKNOWN on the new host.
func (c *cloud) migrateOnRequest(g *simVM, to *cloudHost) error {
	if g.d.State != oned.StateActive || g.d.LCM != oned.LCMRunning || c.hostOf(g) == to {
		return c.migrate(g, to)
	}
	if err := g.permits(oned.LockAdmin); err != nil {
		return err
	}
	if c.offer(to).Free.Memory < vmMemory {
		return refuse("not enough memory on %s", to.n.name)
	}
	c.migrateLive(g, to)
	return nil
}
