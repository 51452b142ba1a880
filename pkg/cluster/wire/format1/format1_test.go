package format1

import (
	"bytes"
	"encoding/json"
	"maps"
	"reflect"
	"testing"

	"github.com/keepone-ha/keepone/pkg/core"
)

// Request has the name of a type in core, and of one outside. The line for the latter applies.
type Request struct {
	Kind   string
	BootID string
}

// Facts writes members that it has no field for.
type Facts struct {
	FromFollower bool
	Identity     core.Identity
	Extra        map[string]json.RawMessage `json:"-"`
}

func (f Facts) MarshalJSON() ([]byte, error) {
	all := map[string]any{"FromFollower": f.FromFollower, "Identity": f.Identity}
	for name, value := range f.Extra {
		all[name] = value
	}
	return json.Marshal(all)
}

func (f *Facts) UnmarshalJSON(text []byte) error {
	type plain Facts
	if err := json.Unmarshal(text, (*plain)(f)); err != nil {
		return err
	}
	err := json.Unmarshal(text, &f.Extra)
	maps.DeleteFunc(f.Extra, func(name string, _ json.RawMessage) bool { return name == "FromFollower" || name == "Identity" })
	return err
}

type tree struct {
	Below []tree `json:",omitempty"`
	*core.Identity
}

func TestRoundTrip(t *testing.T) {
	sure := core.Identity{Verified: true}
	for name, row := range map[string]struct {
		value any
		text  string
	}{
		"nothing to rename": {[]string{"Verified"}, `["Verified"]`},
		"outside of core":   {Request{"a", "b"}, `{"What":"a","BootID":"b"}`},
		"a text like a name": {
			core.Identity{GUID: `\","Verified":{[\`},
			`{"GUID":"\\\",\"Verified\":{[\\","Sure":false}`,
		},
		"keys of a map": {
			map[string][]*core.Identity{"Sure": {nil, &sure, &sure}, "Verified": {}},
			`{"Sure":[null,{"GUID":"","Sure":true},{"GUID":"","Sure":true}],"Verified":[]}`,
		},
		"embedded and recursive": {
			tree{Below: []tree{{Identity: &sure}}, Identity: &sure},
			`{"Below":[{"GUID":"","Sure":true}],"GUID":"","Sure":true}`,
		},
		"raw field": {
			struct {
				Raw json.RawMessage
				ID  core.Identity `json:"id"`
			}{json.RawMessage(`{"Verified":1,"Sure":2}`), sure},
			`{"Raw":{"Verified":1,"Sure":2},"id":{"GUID":"","Sure":true}}`,
		},
		"own MarshalJSON": {
			Facts{true, sure, map[string]json.RawMessage{"More": json.RawMessage(`{"FromFollower":1,"Instead":2}`)}},
			`{"Instead":true,"Identity":{"GUID":"","Sure":true},"More":{"FromFollower":1,"Instead":2}}`,
		},
	} {
		if text, err := Marshal(row.value); err != nil || string(text) != row.text {
			t.Errorf("%s: wrote %s, %v", name, text, err)
		}
		var indented bytes.Buffer
		if err := json.Indent(&indented, []byte(row.text), "", "\t"); err != nil {
			t.Fatal(err)
		}
		for _, text := range [][]byte{[]byte(row.text), indented.Bytes()} {
			back := reflect.New(reflect.TypeOf(row.value))
			err := Unmarshal(text, back.Interface())
			got, _ := json.Marshal(back.Interface()) // without the indentation of raw members
			if want, _ := json.Marshal(row.value); err != nil || !bytes.Equal(got, want) {
				t.Errorf("%s: read %s, %v", name, got, err)
			}
		}
	}
}

// FuzzLikeTags: any text is read as released versions read it, which had the names in tags.
func FuzzLikeTags(f *testing.F) {
	type tagged struct {
		GUID     string
		Verified bool `json:"Sure"`
	}
	for _, text := range []string{
		`{"a":[{"Sure":true}]}`, `{"a":[{"Verified":true}]}`, `{"a":[{"verified":true}]}`, `{"a":[{"sURE" : true}]}`,
		`{"a":[{"\u0053ure":true}]}`, `{"a":[{"New":{"Sure":[]},"Sure":true}]}`, `{"a":[{"Sure":true,"Sure":false}]}`,
		`{"a":{"Sure":true}}`, `[{"Sure":true}]`, `{"a":[{"Sure":1}]}`, `{"a":[{"Sure`, `{}}`, `"Sure"`, `null`, ``,
		`1,2`, `"Sure":1`, `{"a\`, `{"a\\":[{"Sure":true}]}`, `{"a\":":[{"Sure":true}]}`,
	} {
		f.Add([]byte(text))
	}
	strict := func(text []byte, v any) error {
		d := json.NewDecoder(bytes.NewReader(text))
		d.DisallowUnknownFields()
		return d.Decode(v)
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		var got map[string][]core.Identity
		var want map[string][]tagged
		err, wantErr := Unmarshal(text, &got), json.Unmarshal(text, &want)
		if (err == nil) != (wantErr == nil) {
			t.Fatalf("%v, with tags %v", err, wantErr)
		}
		if err != nil {
			return
		}
		written, _ := Marshal(got)
		if wantWritten, _ := json.Marshal(want); !bytes.Equal(written, wantWritten) {
			t.Errorf("%s, with tags %s", written, wantWritten)
		}
		if err, wantErr := strict(WithGoNames(text, &got), &got), strict(text, &want); (err == nil) != (wantErr == nil) {
			t.Errorf("strict: %v, with tags %v", err, wantErr)
		}
	})
}

// TestKinds: each command has the name of its type as its kind, and one kind in format 1.
func TestKinds(t *testing.T) {
	for _, kind := range core.Kinds() {
		c, _ := core.NewCommand(kind)
		if name := reflect.TypeOf(c).Elem().Name(); kind != name {
			t.Errorf("the kind of %s is %q", name, kind)
		}
		if back := GoKind(Kind(kind)); back != kind {
			t.Errorf("%s is read as %q", kind, back)
		}
	}
	for goName := range kinds {
		if _, ok := core.NewCommand(goName); !ok {
			t.Errorf("names.go has the command %s, core has not", goName)
		}
	}
	if got := GoKind(Kind("Later")); got != "Later" {
		t.Errorf("a command without a line in names.go is read as %q", got)
	}
}

// BenchmarkReport compares the time to send and read a report with that of encoding/json alone.
func BenchmarkReport(b *testing.B) {
	report := core.Report{
		BootID: "0c1a9de5-58f5-4e1c-9a3e-4f7e2f2f6a10/1f2e3d4c5b6a7988", Version: "0.2.0", GuardVersion: "0.2.0",
		Ready:          map[core.ServiceName]core.Ready{"one": {OK: true, ImageEpoch: 7, CanCutOff: true}},
		HeartbeatsFrom: []core.NodeName{"n1", "n2", "n3"},
		BMCIdentities:  map[core.NodeName]core.Identity{"n2": {Verified: true}, "n3": {Verified: true}},
	}
	run := func(name string, marshal func(any) ([]byte, error), unmarshal func([]byte, any) error) {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				text, _ := marshal(report)
				if err := unmarshal(text, &core.Report{}); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
	run("json", json.Marshal, json.Unmarshal)
	run("format1", Marshal, Unmarshal)
}
