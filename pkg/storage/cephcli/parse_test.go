package cephcli

import (
	"errors"
	"os"
	"reflect"
	"testing"

	"github.com/keepone-ha/keepone/pkg/base/program"
)

// recorded returns the answer of a real Ceph 16.2.
func recorded(t *testing.T, name string) []byte {
	t.Helper()
	data, err := os.ReadFile("testdata/" + name)
	if err != nil {
		t.Fatal(err)
	}
	return data
}

func TestPools(t *testing.T) {
	pools, err := parsePools(recorded(t, "pools.json"))
	if err != nil {
		t.Fatal(err)
	}
	want := []Pool{
		{Name: "rbd", Uses: []string{"rbd"}, Size: 1, MinSize: 1},
		{Name: "vms", Size: 1, MinSize: 1},
		{Name: "coded", Erased: true, Uses: []string{"rbd"}, Size: 4, MinSize: 3},
		{Name: "files", Uses: []string{"cephfs"}, Size: 1, MinSize: 1},
	}
	if !reflect.DeepEqual(pools, want) {
		t.Fatalf("got %+v", pools)
	}
	for i, problem := range []string{
		"", "", "pool coded is erasure-coded: an image needs a replicated pool", "pool files is used by cephfs: choose one for RBD images",
	} {
		if got := pools[i].Problem(); got != problem {
			t.Errorf("%s: %q", pools[i].Name, got)
		}
		if got := pools[i].HasImages(); got != (i == 0) {
			t.Errorf("%s has images: %t", pools[i].Name, got)
		}
	}
}

func TestGrantsThatOpenImages(t *testing.T) {
	for grant, want := range map[string]bool{
		"profile rbd":                                 true,
		"allow *":                                     true,
		"profile rbd-read-only pool=keepone":          true,
		`allow rwx pool "keepone"`:                    true,
		"allow rw tag rbd *=*":                        true,
		"profile rbd pool=one":                        false,
		"profile rbd pool=keepone2":                   false,
		"allow rw tag cephfs data=files":              false,
		"allow class-read object_prefix rbd_children": false,
		"": false,
	} {
		if got := opensImages(grant, "keepone"); got != want {
			t.Errorf("%q: %t", grant, got)
		}
	}
}

func TestMonitors(t *testing.T) {
	if got, err := parseMonitors(recorded(t, "monitors.json")); err != nil || !reflect.DeepEqual(got, []string{"127.0.0.1"}) {
		t.Errorf("%v, %v", got, err)
	}
	for _, bad := range []string{"", `{"mons": [{"addr": "a"}]}`} {
		if got, err := parseMonitors([]byte(bad)); err == nil {
			t.Errorf("%q: %v", bad, got)
		}
	}
}

func TestUser(t *testing.T) {
	u, err := parseUser(recorded(t, "user.json"))
	if err != nil || u.Caps["osd"] != "profile rbd pool=vms" || len(u.Key) != 40 {
		t.Errorf("%+v, %v", u, err)
	}
	for _, bad := range []string{"", "[]", "{}"} {
		if u, err := parseUser([]byte(bad)); err == nil {
			t.Errorf("%q: %+v", bad, u)
		}
	}
}

// TestAddCaps: a user that exists may have caps for the volumes of another cluster.
func TestAddCaps(t *testing.T) {
	for _, c := range []struct{ have, needed, want string }{
		{"", "profile rbd pool=rbd", "profile rbd pool=rbd"},
		{"profile rbd pool=rbd", "profile rbd pool=rbd", "profile rbd pool=rbd"},
		{"profile rbd pool=vms", "profile rbd pool=rbd", "profile rbd pool=vms, profile rbd pool=rbd"},
		{
			`profile rbd,allow command "osd blocklist" with blocklistop=rm`, `profile rbd, allow command "osd down"`,
			`profile rbd, allow command "osd blocklist" with blocklistop=rm, allow command "osd down"`,
		},
		{`profile rbd pool="a, b"`, `profile rbd pool="a`, `profile rbd pool="a, b", profile rbd pool="a`},
	} {
		if got := addCaps(c.have, c.needed); got != c.want {
			t.Errorf("%q + %q: %q", c.have, c.needed, got)
		}
	}
}

// TestExplain has errors that Ceph's programs printed.
func TestExplain(t *testing.T) {
	for output, want := range map[string]error{
		"timed out": ErrSilent,
		"[errno 13] RADOS permission denied (error connecting to the cluster)": ErrDenied,
		"rbd: listing images failed: (1) Operation not permitted":              ErrDenied,
		"Error EACCES: access denied":                                          ErrDenied,
		"rbd: error opening pool 'gone': (2) No such file or directory":        nil,
	} {
		got := explain(&program.Error{Program: "ceph", Code: 1, Output: output, Err: errors.New("exit status 1")})
		if known := errors.Is(got, ErrSilent) || errors.Is(got, ErrDenied); known != (want != nil) || known && !errors.Is(got, want) {
			t.Errorf("%s: %v", output, got)
		}
	}
	noisy := &program.Error{Program: "ceph", Code: 5, Err: errors.New("exit status 5"), Output: "2026-12-22T09:18:54.438+0000 7fb2c0d9c6c0 -1 monclient: keyring not found\n" +
		"[errno 5] RADOS I/O error (error connecting to the cluster)\n"}
	if got := explain(noisy).Error(); got != "run ceph: exit status 5: [errno 5] RADOS I/O error (error connecting to the cluster)" {
		t.Error(got)
	}
}

// TestImageLists has answers of a real Ceph 16.2. Without metadata it prints nothing.
func TestImageLists(t *testing.T) {
	names, err := parseSnapshots([]byte(`[{"id":4,"name":"a","size":0,"protected":"false","timestamp":"Tue Dec 22 13:44:14 2026"}]` + "\n"))
	if err != nil || !reflect.DeepEqual(names, []string{"a"}) {
		t.Errorf("%v, %v", names, err)
	}
	found, err := parseMetadata([]byte(`{"keepone.backup":"{\"a\": 1}"}` + "\n"))
	if err != nil || found["keepone.backup"] != `{"a": 1}` {
		t.Errorf("%v, %v", found, err)
	}
	if found, err := parseMetadata(nil); err != nil || len(found) != 0 {
		t.Errorf("%v, %v", found, err)
	}
}
