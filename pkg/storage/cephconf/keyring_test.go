package cephconf

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// good is the output of `ceph auth get`, with a key that was made for this test.
const good = "[client.keepone]\n\tkey = AQCQgSlruA6rCRAArLV1p/pVW4p3GNlvFikJsg==\n\tcaps mon = \"profile rbd\"\n"

// The cases are the behaviour of ceph-authtool 16.2 with such a file: it ends with an assertion
// where Check returns an error, and finds no key where Explain returns one.
var files = map[string]struct{ text, check, explain string }{
	"good":                {text: good},
	"CRLF":                {text: strings.ReplaceAll(good, "\n", "\r\n")},
	"comments":            {text: "# Zürich\n; “x”\n" + good + "# no end"},
	"text in quotes":      {text: strings.Replace(good, "profile rbd", "profile rbü", 1)},
	"key in quotes":       {text: strings.Replace(good, "AQCQgSlruA6rCRAArLV1p/pVW4p3GNlvFikJsg==", `"AQCQgSlruA6rCRAArLV1p/pVW4p3GNlvFikJsg=="`, 1)},
	"two entities":        {text: strings.ReplaceAll(good, "keepone", "admin") + good},
	"byte-order mark":     {text: "\ufeff" + good, check: "FILE:1: it begins with a byte-order mark, which Ceph can't read: AGAIN"},
	"UTF-16":              {text: "\xff\xfe[\x00c\x00", check: "FILE:1: it contains NUL bytes, as UTF-16 does, which Ceph can't read: AGAIN"},
	"no-break space":      {text: strings.Replace(good, "key =", "key\u00a0=", 1), check: `FILE:2: '\u00a0' is not ASCII, and Ceph can't read it: AGAIN`},
	"typographic quotes":  {text: strings.ReplaceAll(good, `"`, "“"), check: `FILE:3: '\u201c' is not ASCII, and Ceph can't read it: AGAIN`},
	"empty":               {text: "", explain: "FILE is empty: AGAIN"},
	"blank":               {text: "\n \n", explain: "FILE is empty: AGAIN"},
	"other user":          {text: strings.ReplaceAll(good, "keepone", "admin"), explain: "FILE has no key of client.keepone, only of client.admin: AGAIN"},
	"the key alone":       {text: "AQCQgSlruA6rCRAArLV1p/pVW4p3GNlvFikJsg==\n", explain: "FILE:1: the line is neither [client.NAME] nor key = KEY: AGAIN"},
	"no section":          {text: "# nothing\n", explain: "FILE has no [client.keepone] with its key: AGAIN"},
	"no key":              {text: "\n[client.keepone]\n", explain: "FILE:2: client.keepone has no key there: AGAIN"},
	"incomplete key":      {text: strings.Replace(good, "FikJsg==", "", 1), explain: "FILE:2: the key of client.keepone is damaged or incomplete: AGAIN"},
	"CR alone":            {text: strings.ReplaceAll(good, "\n", "\r")},
	"Latin-1":             {text: "# Z\xfcrich\n" + good, explain: "FILE is not UTF-8: AGAIN"},
	"blank before [":      {text: " " + good, explain: "FILE:1: there is whitespace before [: AGAIN"},
	"blanks at the end":   {text: good + "  ", explain: "FILE:4: the last line does not end with a newline, without which Ceph can't read it: AGAIN"},
	"misspelled":          {text: strings.Replace(good, "key", "Key", 1), explain: "FILE:2: the line is neither [client.NAME] nor key = KEY: AGAIN"},
	"more than a keyring": {text: good + "exported keyring\n", explain: "FILE:4: the line is neither [client.NAME] nor key = KEY: AGAIN"},
	"no end of last line": {text: strings.TrimSpace(good), explain: "FILE:3: the last line does not end with a newline, without which Ceph can't read it: AGAIN"},
}

func TestFiles(t *testing.T) {
	conf := filepath.Join(t.TempDir(), "ceph.conf")
	for name, c := range files {
		t.Run(name, func(t *testing.T) {
			file := filepath.Join(t.TempDir(), "keyring")
			if err := os.WriteFile(file, []byte(c.text), 0o600); err != nil {
				t.Fatal(err)
			}
			full := strings.NewReplacer("FILE", file, "AGAIN", "write it again with `ceph auth get client.keepone -o "+file+"`")
			if got, want := text(CheckFiles(conf, file, "keepone")), full.Replace(c.check); got != want {
				t.Errorf("Check: got\n%s\nwant\n%s", got, want)
			}
			if c.check != "" {
				return
			}
			if got, want := text(ExplainKeyring(file, "keepone")), full.Replace(c.explain); got != want {
				t.Errorf("Explain: got\n%s\nwant\n%s", got, want)
			}
		})
	}
}

func text(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

// TestConf: Ceph reads a ceph.conf with an umlaut, but a byte-order mark ends the process.
func TestConf(t *testing.T) {
	conf := filepath.Join(t.TempDir(), "ceph.conf")
	for saved, want := range map[string]string{
		"[global]\n# Zürich\nfsid = ü\n": "",
		"\ufeff[global]\n":               conf + ":1: it begins with a byte-order mark, which Ceph can't read: save it as UTF-8 without a byte-order mark",
	} {
		if err := os.WriteFile(conf, []byte(saved), 0o600); err != nil {
			t.Fatal(err)
		}
		if got := text(CheckFiles(conf, "/nonexistent", "keepone")); got != want {
			t.Errorf("%q: got %q, want %q", saved, got, want)
		}
	}
}
