package config

import (
	"slices"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/core"
)

func parseWithShares(t *testing.T, sections string) (core.Spec, error) {
	t.Helper()
	return Parse(goodDocument(t)+sections, Options{UserInput: true})
}

func TestShares(t *testing.T) {
	images := core.ShareSpec{Mount: "/mnt/my images", Path: "/var/lib/one/datastores/1", Source: "nas:/images", ReadOnly: true, Optional: true}
	spec, err := parseWithShares(t, "[[service.share]]\nmount = \"/mnt//one/\"\nsource = \"nas:/one\"\n"+ShareSection(images))
	if err != nil {
		t.Fatal(err)
	}
	want := []core.ShareSpec{{Mount: "/mnt/one", Path: "/mnt/one", Source: "nas:/one"}, images}
	if got := spec.Services[0].Shares; !slices.Equal(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestInvalidShares(t *testing.T) {
	const one = "[[service.share]]\nmount = \"/mnt/one\"\nsource = \"nas:/one\"\n"
	for sections, want := range map[string]string{
		"[[service.share]]\nmount = \"/mnt\"\n":                          "source",
		"[[service.share]]\nsource = \"nas:/one\"\n":                     "mount",
		"[[service.share]]\nmount = \"nas:/one\"\nsource = \"/mnt\"\n":   "must be an absolute path",
		"[service.share]\nmount = \"/mnt/one\"\nsource = \"nas:/one\"\n": "must be [[service.share]]",
		one + "path = \"/var/..\"\n":                                     "must be an absolute path below /",
		one + "path = \"/a\\nb\"\n":                                      "control characters",
		one + "path = \"/run/one\"\n":                                    "has its own /run",
		one + one:                                                        "two shares have the path /mnt/one",
	} {
		if _, err := parseWithShares(t, sections); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", sections, err, want)
		}
	}
}

func TestDiffOfShares(t *testing.T) {
	with := func(shares ...core.ShareSpec) core.Spec {
		return core.Spec{Services: []core.ServiceSpec{{Name: "one", Shares: shares}}}
	}
	old := with(core.ShareSpec{Path: "/a"}, core.ShareSpec{Path: "/b"})
	changed := with(core.ShareSpec{Path: "/b", Optional: true}, core.ShareSpec{Path: "/c", Mount: "/mnt", Source: "nas:/c"})
	var got []string
	for _, change := range Diff(old, changed) {
		got = append(got, change.String())
	}
	want := []string{
		"service one: share /a is removed (at the next start of the service)",
		"service one: share /b: optional false → true (at once)",
		"service one: share /c is new (at the next start of the service): from now on, only a node that has mounted nas:/c at /mnt is a candidate",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
