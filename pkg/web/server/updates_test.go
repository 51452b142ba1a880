package server

import (
	"bytes"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
)

// TestUpdates: an open page gets the whole state once, and then its changes or that there are none.
func TestUpdates(t *testing.T) {
	var has shownState
	for _, step := range [][2]string{
		{"a\nb\nc\n", "event: live\ndata: a\ndata: b\ndata: c\n\n"},
		{"a\nb\nc\n", "event: same\ndata: -\n\n"},
		{"<x>\na\nb\nd\nc\n", "event: patch\ndata: [\"<x>\",[0,2],\"d\",[2,1]]\n\n"},
		{reload, "event: live\ndata: " + reload + "\n\n"},
	} {
		if got := string(has.next(step[0])); got != step[1] {
			t.Errorf("%q: %q, want %q", step[0], got, step[1])
		}
	}
}

// TestChangesGiveTheNewLines tries lists with many equal lines.
func TestChangesGiveTheNewLines(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	some := func() (lines []string) {
		for range random.IntN(12) {
			lines = append(lines, fmt.Sprint(random.IntN(6)))
		}
		return lines
	}
	for range 2000 {
		old, want := some(), some()
		var got []string
		for _, part := range changes(old, want) {
			if span, is := part.([2]int); is {
				got = append(got, old[span[0]:span[0]+span[1]]...)
			} else {
				got = append(got, part.(string))
			}
		}
		if !slices.Equal(got, want) {
			t.Fatalf("%q became %q, want %q", old, got, want)
		}
	}
}

// TestNoAnswer: a visitor does not see errors that are meant for the command line.
func TestNoAnswer(t *testing.T) {
	s := New(Options{Node: "n1", Log: slog.New(slog.DiscardHandler)})
	for _, c := range []struct {
		reason error
		want   string
	}{
		{&rpc.Error{Code: rpc.CodeNoQuorum, Message: "n1 does not have the cluster's state yet"}, "n1 does not have the cluster's state yet."},
		{&rpc.Error{Code: rpc.CodeUnknown, Message: "the request may still be in progress"}, "keeponed on n1 does not respond."},
		{rpc.ErrNoDaemon, "keeponed on n1 does not respond."},
	} {
		if got := s.noAnswer(c.reason); !strings.HasPrefix(got, c.want) {
			t.Errorf("%v: %q", c.reason, got)
		}
	}
}

// TestChangesOfALargePage: each second changes only some ages of 15 nodes, 32 services and 100 hosts.
func TestChangesOfALargePage(t *testing.T) {
	text, err := os.ReadFile("../page/testdata/large.html")
	if err != nil {
		t.Fatal(err)
	}
	var has shownState
	whole, later := has.next(string(text)), has.next(strings.ReplaceAll(string(text), " 20 s", " 21 s"))
	if !bytes.HasPrefix(later, []byte("event: patch")) || len(later) > len(whole)/25 {
		t.Errorf("%d bytes, and then %d: %s", len(whole), len(later), later)
	}
}
