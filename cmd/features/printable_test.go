package features

import (
	"bytes"
	"encoding/json"
	"reflect"
	"slices"
	"strings"
	"testing"
	"unicode"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/pacemaker"
	"github.com/keepone-ha/keepone/pkg/status"
	"github.com/keepone-ha/keepone/pkg/status/report"
	"github.com/keepone-ha/keepone/pkg/status/statustest"
)

// taint adds to each text in v characters that clear a terminal, reverse its direction and start a
// new line.
func taint(v reflect.Value) {
	switch v.Kind() {
	case reflect.String:
		v.SetString(v.String() + "\x1b[2J\u009b2J\u202e\x1b[31m\nNothing is wrong.")
	case reflect.Pointer:
		if !v.IsNil() && v.Type() != reflect.TypeFor[*status.Kind]() { // the whole program shares a kind
			taint(v.Elem())
		}
	case reflect.Map: // of an api.Extra, whose members are pointers
		for _, member := range v.Seq2() {
			taint(member.Elem())
		}
	case reflect.Slice:
		for i := range v.Len() {
			taint(v.Index(i))
		}
	case reflect.Struct:
		for i := range v.NumField() {
			if v.Type().Field(i).IsExported() {
				taint(v.Field(i))
			}
		}
	default:
	}
}

// TestTextIsPrintable: text from services, BMCs and other nodes adds no control characters and no
// lines. JSON has it unchanged.
func TestTextIsPrintable(t *testing.T) {
	snapshot := statustest.Healthy()
	pacemaker.FactsOf.Set(&snapshot.Facts.Extra, &pacemaker.Facts{
		DC: "b", Corosync: &pacemaker.Corosync{Members: []string{"a"}}, Resources: []pacemaker.ResourceFacts{{ID: "rbd-front", Role: "Promoted", Nodes: []string{"a"}}},
	})
	st := status.NewStatus(snapshot, Views)
	st.Problems = append(st.Problems, status.NewStatus(statustest.Lost(), Views).Problems...)
	st.Requests = append(st.Requests, status.Request{What: "drain"})
	taint(reflect.ValueOf(&st).Elem())
	var plain, colour bytes.Buffer
	if err := report.StatusText(&plain, st, terminal.Style{}); err != nil {
		t.Fatal(err)
	}
	if err := report.StatusText(&colour, st, terminal.Style{Color: true}); err != nil {
		t.Fatal(err)
	}
	ours := strings.NewReplacer("\x1b[0m", "", "\x1b[1m", "", "\x1b[2m", "", "\x1b[31m", "", "\x1b[32m", "", "\x1b[33m", "")
	for name, text := range map[string]string{"plain": plain.String(), "colour": ours.Replace(colour.String())} {
		if i := strings.IndexFunc(text, func(r rune) bool { return r != '\n' && !unicode.IsPrint(r) }); i >= 0 {
			t.Errorf("%s: %q", name, text[i:min(len(text), i+40)])
		}
		if strings.Count(text, "�[2J�2J��[31m") < 10 {
			t.Errorf("%s: a text is missing, or was not replaced:\n%s", name, text)
		}
		if strings.Contains(text, "\nNothing is wrong.") {
			t.Errorf("%s: a text forges a line:\n%s", name, text)
		}
	}
	b, err := json.Marshal(st.Problems)
	if err != nil {
		t.Fatal(err)
	}
	var back []status.Problem
	if err := json.Unmarshal(b, &back); err != nil || !slices.EqualFunc(back, st.Problems, func(a, b status.Problem) bool { return a.Text == b.Text && a.Next == b.Next }) {
		t.Errorf("JSON changes the text: %v", err)
	}
}
