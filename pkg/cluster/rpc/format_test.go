package rpc_test

import (
	"bytes"
	"context"
	"encoding/json"
	"log/slog"
	"os"
	"path/filepath"
	"reflect"
	"testing"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/cluster/pki"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/pacemaker"
	"github.com/keepone-ha/keepone/pkg/pacemaker/daemon"
	"github.com/keepone-ha/keepone/pkg/status/doctor"
)

// TestReleasedMessages: requests and answers of commit a4b27073, with every field set, are understood
// and sent again as they were. docs/dev/formats.md explains how to change a format.
func TestReleasedMessages(t *testing.T) {
	for file, test := range map[string]func(*testing.T, json.RawMessage){
		"cost":            exchange[api.Cost],
		"doctor":          exchange[api.Doctor],
		"fenced":          exchange[pacemaker.Fenced],
		"findings":        exchange[doctor.Findings],
		"health":          exchange[pacemaker.Health],
		"introduction":    exchange[pki.Introduction],
		"opennebula-done": exchange[opennebula.SetupDone],
		"probed":          exchange[pacemaker.Probed],
		"report":          exchange[core.Report],
		"request":         exchange[api.Request],
		"set-mode":        exchange[daemon.SetMode],
		"snapshot":        exchange[api.Snapshot],
		"verdict":         exchange[daemon.Verdict],
		"view":            exchange[core.View],
	} {
		t.Run(file, func(t *testing.T) {
			text, err := os.ReadFile("testdata/format1/" + file + ".json")
			if err != nil {
				t.Fatal(err)
			}
			test(t, bytes.TrimSpace(text))
		})
	}
}

// exchange sends a message of type T in both directions of both protocols. The older version is
// played by raw JSON, which is never translated.
func exchange[T any](t *testing.T, released json.RawMessage) {
	same := func(what string, sent json.RawMessage) {
		t.Helper()
		var got, want any
		if json.Unmarshal(sent, &got) != nil || json.Unmarshal(released, &want) != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s is\n%s\nand was\n%s", what, sent, released)
		}
		// The order shows if two fields have swapped their names. Features add members to the facts of a
		// Snapshot, in any order.
		if _, unordered := any(*new(T)).(api.Snapshot); !unordered && !bytes.Equal(sent, released) {
			t.Errorf("%s has another order:\n%s", what, sent)
		}
	}
	local, node := bothProtocols(t, func(body json.RawMessage) { same("the request", body) }, released,
		rpc.Typed(func(_ context.Context, _ rpc.Caller, in T, send func(any) error) (any, error) { return in, send(in) }))
	for name, call := range map[string]func(method string, req, resp any) error{
		"socket": func(method string, req, resp any) error {
			return rpc.CallLocal(t.Context(), local, method, req, func(line json.RawMessage) { same("a line", line) }, resp)
		},
		"node": func(method string, req, resp any) error { return node.Call(t.Context(), "a", method, req, resp) },
	} {
		var answer json.RawMessage
		if err := call("echo", released, &answer); err != nil {
			t.Fatal(err)
		}
		same("the answer by the "+name, answer)
		var value T
		if err := call("older", released, &value); err != nil {
			t.Fatal(err)
		}
		if err := call("older", value, nil); err != nil {
			t.Fatal(err)
		}
	}
}

// bothProtocols serves two methods on a socket and on the node a. "older" passes the request to asked,
// and returns answer. "echo" is the handler.
func bothProtocols(t *testing.T, asked func(json.RawMessage), answer json.RawMessage, echo rpc.LocalHandler) (string, *rpc.Node) {
	log, dir := slog.New(slog.DiscardHandler), t.TempDir()
	id, err := pki.Init(dir, "a")
	if err != nil {
		t.Fatal(err)
	}
	local, node := rpc.NewLocal(log), rpc.NewNode("a", rpc.NewMux(id, nil, log), nil, log)
	older := func(_ context.Context, _ rpc.Caller, body json.RawMessage, _ func(any) error) (any, error) {
		asked(body)
		return answer, nil
	}
	for method, h := range map[string]rpc.LocalHandler{"older": older, "echo": echo} {
		local.Handle(method, rpc.AccessRead, h)
		node.Handle(method, func(ctx context.Context, _ core.NodeName, body json.RawMessage) (any, error) {
			return h(ctx, rpc.Caller{}, body, func(any) error { return nil })
		})
	}
	socket := filepath.Join(dir, "s")
	if err := local.Listen(socket); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = local.Close(), node.Close() })
	return socket, node
}
