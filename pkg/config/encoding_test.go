package config

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/keepone-ha/keepone/pkg/core"
)

// encode16 writes text as UTF-16, without a mark.
func encode16(text string, order binary.AppendByteOrder) string {
	var data []byte
	for _, unit := range utf16.Encode([]rune(text)) {
		data = order.AppendUint16(data, unit)
	}
	return string(data)
}

// TestReadText: the encoding of a file does not change its text.
func TestReadText(t *testing.T) {
	original := strings.Replace(goodDocument(t), "secret-a", "Säntis-2502", 1)
	want, err := Parse(original, Options{})
	if err != nil {
		t.Fatal(err)
	}
	windows := strings.ReplaceAll(original, "\n", "\r\n")
	for name, saved := range map[string]string{
		"as it is":              original,
		"byte-order mark":       "\ufeff" + original,
		"CRLF":                  windows,
		"CR alone":              strings.ReplaceAll(original, "\n", "\r"),
		"no final newline":      strings.TrimRight(original, "\n"),
		"UTF-16, little endian": "\xff\xfe" + encode16(windows, binary.LittleEndian),
		"UTF-16, big endian":    "\xfe\xff" + encode16(original, binary.BigEndian),
	} {
		t.Run(name, func(t *testing.T) {
			text, err := ReadText("c.toml", strings.NewReader(saved))
			if err != nil {
				t.Fatal(err)
			}
			var got core.Spec
			if got, err = Parse(text, Options{File: "c.toml", UserInput: true}); err != nil {
				t.Fatal(err)
			}
			if !reflect.DeepEqual(got, want) {
				t.Errorf("got %+v\nwant %+v", got, want)
			}
		})
	}
}

func TestReadTextErrors(t *testing.T) {
	const notUTF8 = "the text is not UTF-8. It may be Windows-1252, Latin-1, or UTF-16 without a byte-order mark: save it as UTF-8"
	for name, c := range map[string]struct{ saved, want string }{
		"Latin-1":           {"a = 1\n# Z\xfcrich\n", "c.toml:2: " + notUTF8},
		"UTF-16 unmarked":   {encode16("a = 1\n", binary.LittleEndian), "c.toml:1: " + notUTF8},
		"UTF-16, cut short": {"\xff\xfe" + encode16("a = 1\nb = 2", binary.LittleEndian) + "x", "c.toml:2: " + notUTF8},
		"UTF-32":            {"\xff\xfe\x00\x00a\x00\x00\x00", "c.toml:1: " + notUTF8},
	} {
		t.Run(name, func(t *testing.T) {
			if text, err := ReadText("c.toml", strings.NewReader(c.saved)); err == nil || err.Error() != c.want {
				t.Errorf("%q, %v\nwant %s", text, err, c.want)
			}
		})
	}
}

// TestReadTextWhole: a file that is too long is refused, not cut.
func TestReadTextWhole(t *testing.T) {
	text, err := ReadText("c.toml", strings.NewReader(goodDocument(t)+strings.Repeat("#\n", maxText/2)))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := Parse(text, Options{File: "c.toml"}); err == nil || !strings.Contains(err.Error(), "the limit is 1048576") {
		t.Errorf("a file of %d bytes: %v", len(text), err)
	}
}

func TestLoadNodeEncodings(t *testing.T) {
	const text = "name = \"n1\" # Zürich\r\nlinks = [\"10.0.0.1\"]"
	path := filepath.Join(t.TempDir(), "node.toml")
	for _, saved := range []string{text, "\ufeff" + text, "\xff\xfe" + encode16(text, binary.LittleEndian)} {
		if err := os.WriteFile(path, []byte(saved), 0o600); err != nil {
			t.Fatal(err)
		}
		if node, err := LoadNode(path); err != nil || node.Name != "n1" || len(node.Links) != 1 {
			t.Errorf("%q: %+v, %v", saved, node, err)
		}
	}
}
