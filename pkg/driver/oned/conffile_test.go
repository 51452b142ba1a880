package oned

import (
	"strings"
	"testing"
)

func TestConfValues(t *testing.T) {
	for _, c := range []struct{ text, vector, want string }{
		{"A = x\n", "", "x"},
		{"\uFEFFa=\"x y\" # A = z\n", "", "x y"},
		{"# A = x\n", "", ""},
		{"A = 1\nA = 2\n", "", "1"},
		{"A =\nB = 2\n", "", ""},
		{"B = \"#\nA = 1\"\nA = \"say \\\"2\\\"\"", "", `say "2"`},
		{"V = [ A = 1 ]\n", "", ""},
		{"V = [ B = \"]\", # A = 0\n a = 1, A = 2\n]\nV = [ A = 3 ]\n", "V", "1"},
		{"V = [ B = 1 ]\nV = [ A = 3 ]\nW = [ ]\n", "V", ""},
		{"V = [\r\n A = \"1\",\r\n B = 2\r\n]\r\n", "V", "1"},
		{"A = \"x\"\r\n", "", "\"x\"\r"},
	} {
		conf, err := ParseConf(c.text)
		if err != nil {
			t.Errorf("%q: %v", c.text, err)
		} else if got := conf.Get(c.vector, "A"); got != c.want {
			t.Errorf("%q: got %q, want %q", c.text, got, c.want)
		}
	}
}

func TestConfErrors(t *testing.T) {
	for text, want := range map[string]string{
		"A = 1\nB\n":               "line 2",
		"V = [ A = 1\n B = 2 ]\n":  "line 2: expected a comma",
		"V = [ A = 1,\n]\n":        "line 2",
		"V = [ A = 1\n":            "expected a comma",
		"A = 1\n# without newline": "line 2",
	} {
		if _, err := ParseConf(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
}

func TestConfWith(t *testing.T) {
	for _, c := range []struct{ text, vector, want string }{
		{"# A = 1\nB = 2", "", "# A = 1\nB = 2\nA = \"new\"\n"},
		{"a = \"\" # mine\nA = 2\n", "", "a = \"new\" # mine\nA = 2\n"},
		{"A =\nB = 2\n", "", "A =\"new\"\nB = 2\n"},
		{"V = [\n    B = 1\n]\n", "V", "V = [\n    A = \"new\",\n    B = 1\n]\n"},
	} {
		conf, err := ParseConf(c.text)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := conf.With(c.vector, "A", "new"); got != c.want {
			t.Errorf("%q: got %q, %v", c.text, got, err)
		}
	}
}

func TestAddressRangeOverridesItsNetwork(t *testing.T) {
	got, err := parseNetworks(`<VNET_POOL><VNET><ID>3</ID><NAME>n</NAME><BRIDGE>br1</BRIDGE><VN_MAD>fw</VN_MAD><PHYDEV>eth0</PHYDEV>
<TEMPLATE><CONF>a=1</CONF></TEMPLATE><AR_POOL><AR><AR_ID>0</AR_ID></AR><AR><BRIDGE>br0</BRIDGE></AR></AR_POOL></VNET></VNET_POOL>`)
	want := Network{ID: 3, Name: "n", Driver: "fw", Bridge: "br0", Device: "eth0", Conf: "a=1"}
	if err != nil || len(got) != 2 || got[0].Bridge != "br1" || got[1] != want {
		t.Errorf("got %+v, %v", got, err)
	}
}
