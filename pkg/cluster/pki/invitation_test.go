package pki

import (
	"errors"
	"net/netip"
	"reflect"
	"strings"
	"testing"
)

// TestParseInvitation: what a copy adds is ignored. A line that lost a character is refused, because
// its addresses could be those of other machines.
func TestParseInvitation(t *testing.T) {
	id, err := Init(t.TempDir(), "a")
	if err != nil {
		t.Fatal(err)
	}
	want := Invitation{
		Members: []netip.Addr{netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("fd00::1")}, Port: 7480, Token: id.NewToken(),
	}
	line := want.String()
	if strings.ContainsAny(line, " \t\n'\"`$&|;<>()*?[]{}~#!\\%^") {
		t.Errorf("a shell would change %s", line)
	}
	half := len(line) / 2
	for _, good := range []string{
		line, " " + line + "\r\n", "'" + line + "'", "“" + line + "”", "keepone join " + line, "root@n2:~# keepone join " + line, line[:half] + "\n  " + line[half:],
	} {
		if have, err := ParseInvitation(good); err != nil || !reflect.DeepEqual(have, want) {
			t.Errorf("%q is read as %+v, %v", good, have, err)
		}
	}
	for bad, words := range map[string]string{
		"":                                       "it has the form",
		"keepone1.A.B.C":                         "it has the form",
		line[:half]:                              "its end is missing",
		line[:len(line)-1]:                       "its end is missing",
		line[1:]:                                 "has changed",
		line[:half] + line[half+1:]:              "has changed",
		line + "X":                               "has changed",
		line + ".X":                              "has changed",
		strings.ToLower(line):                    "has changed",
		strings.Replace(line, "7480", "7481", 1): "has changed",
	} {
		if have, err := ParseInvitation(bad); !errors.Is(err, ErrInvitation) || !strings.Contains(err.Error(), words) {
			t.Errorf("%q is read as %+v, %v; want %q", bad, have, err, words)
		}
	}
	if !id.Issued(want.Token) {
		t.Error("the cluster does not know its own token")
	}
	other, err := Init(t.TempDir(), "a")
	if err != nil {
		t.Fatal(err)
	}
	if other.Issued(want.Token) {
		t.Error("another cluster takes the token for its own")
	}
}

func FuzzParseInvitation(f *testing.F) {
	f.Add("10.0.0.1,fd00::1/7480/keepone1.3A2LXNIQOZ.LSK2JY7UEFCPV5VEACRI5KPEOZ1.b09cca8d0c50fd44b2a487a8e95e4f8e.PNVW")
	f.Fuzz(func(t *testing.T, text string) {
		i, err := ParseInvitation(text)
		if err != nil {
			return
		}
		if again, err := ParseInvitation(i.String()); err != nil || !reflect.DeepEqual(i, again) {
			t.Errorf("%+v became %+v, %v", i, again, err)
		}
	})
}
