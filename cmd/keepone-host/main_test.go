package main

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/opennebula/hostsocket"
)

// only has one machine that is off.
type only string

func (o only) Fence(_ context.Context, host string, say func(string)) hostsocket.Answer {
	say("fence requested")
	return o.State(context.Background(), host)
}

func (o only) State(_ context.Context, host string) hostsocket.Answer {
	if host == string(o) {
		return hostsocket.Answer{OK: true, Text: host + " is fenced"}
	}
	return hostsocket.Answer{Text: host + " is not fenced: it runs"}
}

func (o only) List(context.Context) hostsocket.Answer {
	return hostsocket.Answer{OK: true, Hosts: []hostsocket.Host{{Name: string(o), State: "fenced", Text: "off twice"}}}
}

// TestRun: OpenNebula starts the virtual machines elsewhere if the program succeeds. So it succeeds only if the
// host is fenced.
func TestRun(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "h")
	server, err := hostsocket.Listen(hostsocket.Options{Dir: dir, Handler: only("n3"), IsInside: func(int) (bool, error) { return true, nil }, IsAdmin: func(int, uint32) (bool, error) { return true, nil }, Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = server.Close() }()
	hook := base64.StdEncoding.EncodeToString([]byte("<HOST><ID>3</ID><NAME>n3</NAME></HOST>"))
	for name, c := range map[string]struct {
		args, in string
		want     error
		says     string
	}{
		"by the hook":        {"fence", hook, nil, "fence requested\nn3 is fenced\n"},
		"by name":            {"fence n3", "", nil, "n3 is fenced"},
		"not fenced":         {"fence n4", "", errNotFenced, "n4 is not fenced: it runs"},
		"state":              {"state n3", "", nil, "n3 is fenced"},
		"state, not fenced":  {"state n4", "", errNotFenced, "n4 is not fenced"},
		"list":               {"list", "", nil, "off twice"},
		"version":            {"version", "", nil, "."},
		"no input":           {"fence", "", errUsage, ""},
		"a VM":               {"fence", "<VM><NAME>n3</NAME></VM>", errUsage, ""},
		"state without host": {"state", "n3", errUsage, ""},
		"two hosts":          {"fence n3 n4", "", errUsage, ""},
		"another command":    {"drain n3", "", errUsage, ""},
		"no command":         {"", "n3", errUsage, ""},
	} {
		var out bytes.Buffer
		if err := run(t.Context(), dir, strings.Fields(c.args), strings.NewReader(c.in), &out); !errors.Is(err, c.want) || !strings.Contains(out.String(), c.says) {
			t.Errorf("%s: %v, printed %q", name, err, out.String())
		}
	}
	if err := run(t.Context(), filepath.Join(dir, "none"), []string{"fence", "n3"}, nil, &bytes.Buffer{}); !errors.Is(err, hostsocket.ErrNoSocket) {
		t.Errorf("without a socket: %v", err)
	}
}
