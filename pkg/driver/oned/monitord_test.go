package oned_test

import (
	"bytes"
	"compress/zlib"
	"context"
	"encoding/base64"
	"io"
	"net"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/driver/oned"
)

// withMonitord returns a client of an oned that has these VMs, and the connections that it has opened to monitord.
func withMonitord(t *testing.T, vms map[string]string) (*oned.Client, *[]*sentMessage) {
	t.Helper()
	server := httptest.NewServer(answers{"one.vm.info": func(arguments []string) any {
		deployID, exists := vms[arguments[0]]
		if !exists {
			return refusal{0x400, "Error getting virtual machine"}
		}
		return "<VM><ID>" + arguments[0] + "</ID><DEPLOY_ID>" + deployID + "</DEPLOY_ID></VM>"
	}})
	t.Cleanup(server.Close)
	at := netip.MustParseAddrPort(server.Listener.Addr().String())
	var sent []*sentMessage
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		if address != "127.0.0.1:4200" {
			return (&net.Dialer{}).DialContext(ctx, network, address)
		}
		conn, _ := net.Pipe()
		message := &sentMessage{Conn: conn}
		sent = append(sent, message)
		return message, nil
	}
	return oned.New(oned.Options{Host: at.Addr(), Port: int(at.Port()), MonitorPort: 4200, User: "oneadmin", Password: "pa<ss&", Dial: dial}), &sent
}

// sentMessage is a connection that records what is written to it.
type sentMessage struct {
	net.Conn
	text bytes.Buffer
}

func (m *sentMessage) Write(p []byte) (int, error) { return m.text.Write(p) }

// decoded returns the message with its payload in clear text.
func (m *sentMessage) decoded(t *testing.T) string {
	t.Helper()
	words := strings.Fields(m.text.String())
	reader, err := zlib.NewReader(base64.NewDecoder(base64.StdEncoding, strings.NewReader(words[4])))
	if err != nil {
		t.Fatal(err)
	}
	payload, err := io.ReadAll(reader)
	if err != nil {
		t.Fatal(err)
	}
	return strings.Join(words[:4], " ") + " " + string(payload)
}

func TestReportLostKeepsDeployIDs(t *testing.T) {
	client, sent := withMonitord(t, map[string]string{"9": "6f0b6e5c-1111", "10": ""})
	if err := client.ReportLost(t.Context(), 3, []int{9, 10}); err != nil || len(*sent) != 2 {
		t.Fatalf("%d messages, %v", len(*sent), err)
	}
	// The second message has the time 0, which passes also if the host's clock was ahead.
	const want = `STATE_VM SUCCESS 3 0 VM=[ID=9,DEPLOY_ID="6f0b6e5c-1111",STATE="UNCHANGED"]
VM=[ID=10,DEPLOY_ID="",STATE="UNCHANGED"]
SYNC_STATE=yes
MISSING_STATE=UNKNOWN
`
	if got := (*sent)[1].decoded(t); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestNoReportWithoutValidDeployIDs(t *testing.T) {
	const injected = "x\"]\nSYNC_STATE=yes"
	client, sent := withMonitord(t, map[string]string{"9": "one-9", "10": injected})
	if err := client.ReportLost(t.Context(), 3, []int{9, 11}); err == nil {
		t.Error("no error for a VM that can't be read")
	}
	if err := client.ReportLost(t.Context(), 3, []int{9, 10}); err == nil {
		t.Error("ReportLost accepts a name with a quote")
	}
	if err := client.ReportRunning(t.Context(), 3, 10, injected); err == nil {
		t.Error("ReportRunning accepts a name with a quote")
	}
	if len(*sent) > 0 {
		t.Errorf("sent %q", (*sent)[0].decoded(t))
	}
}
