package cephconf

import (
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
)

var three = []string{"[v2:10.0.0.1:3300,v1:10.0.0.1:6789]", "[v2:10.0.0.2:3300,v1:10.0.0.2:6789]", "[v1:10.0.0.3:6790]"}

func TestExtend(t *testing.T) {
	for name, c := range map[string]struct {
		known         Monitors
		setting, want string
	}{
		"one of three": {Monitors{"10.0.0.1", three}, "10.0.0.1", "10.0.0.1," + three[1] + "," + three[2]},
		"another port and protocol of a named one": {
			Monitors{"v1:10.0.0.1:7000", three}, "v1:10.0.0.1:7000", "v1:10.0.0.1:7000," + three[1] + "," + three[2],
		},
		"all":               {Monitors{"10.0.0.1 10.0.0.2,10.0.0.3", three}, "10.0.0.1 10.0.0.2,10.0.0.3", "10.0.0.1 10.0.0.2,10.0.0.3"},
		"all were replaced": {Monitors{"10.0.0.9", three}, "10.0.0.9", "10.0.0.9," + three[0] + "," + three[1] + "," + three[2]},
		"one is there twice": {
			Monitors{"10.0.0.1", append([]string{three[1]}, three[1:]...)}, "10.0.0.1", "10.0.0.1," + three[1] + "," + three[2],
		},
		"another setting": {Monitors{"10.0.0.1", three}, "10.9.0.1", "10.9.0.1"},
		"nothing known":   {Monitors{"10.0.0.1", nil}, "10.0.0.1", "10.0.0.1"},
		"no setting":      {Monitors{"", three}, "", ""},
		"a name":          {Monitors{"localhost", three}, "localhost", "127.0.0.1," + three[0] + "," + three[1] + "," + three[2]},
	} {
		got := c.known.Extend(t.Context(), c.setting)
		if name == "a name" && got == "127.0.0.1,::1,"+three[0]+","+three[1]+","+three[2] {
			continue // this machine has both
		}
		if got != c.want {
			t.Errorf("%s: %s, want %s", name, got, c.want)
		}
	}
}

// TestExtendKeepsPorts: a setting with host names still leads to monitors that do not use Ceph's usual
// ports.
func TestExtendKeepsPorts(t *testing.T) {
	const setting = "localhost:6790,10.0.0.3:6790"
	known := Monitors{setting, []string{"[v1:127.0.0.1:6790]", "[v1:10.0.0.3:6790]"}}
	got := strings.TrimPrefix(known.Extend(t.Context(), setting), "::1,") // this machine may have both
	if want := strings.Join(known.Monitors, ","); got != want {
		t.Errorf("%s, want %s", got, want)
	}
}

func TestLacks(t *testing.T) {
	known := Monitors{Monitors: three}
	if lacks, found := known.lacks(t.Context(), "10.0.0.2,10.0.0.9"); found != 1 || !reflect.DeepEqual(lacks, []string{"10.0.0.1", "10.0.0.3"}) {
		t.Errorf("%v %d", lacks, found)
	}
	if got := known.Complete(t.Context(), "10.0.0.2"); got != "10.0.0.2,10.0.0.1,10.0.0.3" {
		t.Errorf("a new setting: %s", got)
	}
}

func TestSave(t *testing.T) {
	path := filepath.Join(t.TempDir(), MonitorsFile)
	if got := LoadMonitors(path); got.Monitors != nil {
		t.Errorf("without a file: %v", got)
	}
	known := Monitors{"10.0.0.1", three}
	if err := known.Save(path); err != nil {
		t.Fatal(err)
	}
	if got := LoadMonitors(path); !reflect.DeepEqual(got, known) {
		t.Errorf("%v, want %v", got, known)
	}
	before, err := os.Stat(path)
	if err != nil {
		t.Fatal(err)
	}
	if err := known.Save(path); err != nil {
		t.Fatal(err)
	}
	if after, err := os.Stat(path); err != nil || !os.SameFile(before, after) {
		t.Errorf("written again without a change: %v", err)
	}
	if err := os.WriteFile(path, []byte(`{"monitors": [`), 0o600); err != nil {
		t.Fatal(err)
	}
	if got := LoadMonitors(path); got.Monitors != nil {
		t.Errorf("from a damaged file: %v", got)
	}
}

// TestFormat1: the file of the first version with one is read completely.
func TestFormat1(t *testing.T) {
	path := filepath.Join(t.TempDir(), MonitorsFile)
	text := `{"mon_host":"10.0.0.1","monitors":["[v2:10.0.0.1:3300,v1:10.0.0.1:6789]"]}`
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	if got, want := LoadMonitors(path), (Monitors{"10.0.0.1", three[:1]}); !reflect.DeepEqual(got, want) {
		t.Errorf("%+v, want %+v", got, want)
	}
}
