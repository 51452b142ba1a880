package config

import (
	"strings"
	"testing"
)

func TestWithCephUser(t *testing.T) {
	const head = "name = \"n1\"\nlinks = [\"10.0.0.1\"]\n"
	for before, want := range map[string]string{
		"":                "\n[ceph]\nkeyring = \"/k\"\nuser = \"new\"\n",
		"[ceph] # mine\n": "[ceph] # mine\nkeyring = \"/k\"\nuser = \"new\"\n",
		"[ ceph ]\n  user='old' # why\n# user = \"x\"\n\"keyring\" = \"/o\"\n[log]": "[ ceph ]\n  user=\"new\" # why\n# user = \"x\"\n\"keyring\" = \"/k\"\n[log]\n",
		"ceph.user = \"old\"\n[log]\n": "ceph.user = \"new\"\nceph.keyring = \"/k\"\n[log]\n",
	} {
		for _, newline := range []string{"\n", "\r\n"} {
			got, err := WithCephUser(strings.ReplaceAll(head+before, "\n", newline), "node.toml", "new", "/k")
			if err != nil || got != strings.ReplaceAll(head+want, "\n", newline) {
				t.Errorf("%q: got %q, %v", before, got, err)
			}
		}
	}
	for _, text := range []string{"ceph = { user = \"old\" }\n", "[ceph]\nuser = \"\"\"old\"\"\"\n", "nonsense = 1\n"} {
		if got, err := WithCephUser(head+text, "node.toml", "new", "/k"); err == nil {
			t.Errorf("%q became %q", text, got)
		}
	}
}
