package remote

import (
	"os/exec"
	"strings"
	"testing"
)

func TestMachineFacts(t *testing.T) {
	here := parseFacts("system debian\nrelease 12\narchitecture amd64\nuser 0\nversion keepone version 0.1.0 (abc)\n")
	if here != (machineFacts{system: "debian", release: "12", architecture: "amd64", version: "0.1.0 (abc)", root: true}) {
		t.Errorf("%+v", here)
	}
	for text, words := range map[string]string{
		"system debian\nrelease 12\narchitecture amd64\nuser 0\nmember yes\n": "",
		"system debian\nrelease 13\narchitecture amd64\nuser 0":               "",
		"system debian\nrelease \narchitecture amd64\nuser 0":                 "",
		"system ubuntu\nrelease 24.04\narchitecture amd64\nuser 0":            "",
		"system ubuntu\nrelease 26.04\narchitecture amd64\nuser 0":            "",
		"system devuan\nrelease 5\narchitecture amd64\nuser 0":                "",
		"system ubuntu\nrelease 22.04\narchitecture amd64\nuser 0":            "it runs ubuntu 22.04",
		"system debian\nrelease 11\narchitecture amd64\nuser 0":               "it runs debian 11",
		"system almalinux\nrelease 9.6\narchitecture \nuser 0":                "no dpkg",
		"system debian\nrelease 12\narchitecture arm64\nuser 0":               "arm64",
		"system debian\nrelease 12\narchitecture amd64\nuser 1000":            "not root",
	} {
		err := here.accepts(parseFacts(text))
		if (err == nil) != (words == "") || err != nil && !strings.Contains(err.Error(), words) {
			t.Errorf("%q: %v", text, err)
		}
	}
	old := parseFacts("system ubuntu\nrelease 22.04\narchitecture amd64\nuser 0")
	if err := old.accepts(old); err != nil {
		t.Errorf("a package that runs on this release: %v", err)
	}
}

// TestFactsWithoutDpkg: such a system is described, so that the refusal can name it.
func TestFactsWithoutDpkg(t *testing.T) {
	out, err := exec.Command("sh", "-c", "dpkg() { return 127; }\n"+factsScript).Output()
	if f := parseFacts(string(out)); err != nil || f.system == "" || f.architecture != "" {
		t.Errorf("%+v, %v", f, err)
	}
}
