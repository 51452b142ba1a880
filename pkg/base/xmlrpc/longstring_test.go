package xmlrpc

import (
	"strings"
	"testing"
)

const (
	beforePayload = `<?xml version="1.0"?><methodResponse><params><param><value><array><data><value><boolean>1</boolean></value><value>`
	afterPayload  = `</value><value><i4>0</i4></value></data></array></value></param></params></methodResponse>`
)

func longResponse(before, text, after string) []byte {
	return []byte(before + "<string>" + strings.Repeat("x", longString) + text + "</string>" + after)
}

func TestListTakesTheShortcut(t *testing.T) {
	answer, ok := parseLongString(longResponse(beforePayload, "&lt;A&gt;&amp;lt;\x1b&#x0d;\n", afterPayload))
	if got := strings.TrimLeft(answer.Text(), "x"); !ok || got != "<A>&lt;?\r\n" {
		t.Errorf("%q, %v", got, ok)
	}
}

// FuzzShortcut: the shortcut never differs from the XML parser.
func FuzzShortcut(f *testing.F) {
	for _, text := range []string{"", "&lt;&quot;&apos;", "&#65;", "&nbsp;", "&", "a\r\nb", "]]>", "]]&gt;", "<b/>", "gr\xfc\xdfe\x00", "\uFFFE"} {
		f.Add(beforePayload, text, afterPayload)
	}
	f.Add(strings.Replace(beforePayload, ">1<", ">0<", 1), "refused", afterPayload)
	f.Add(beforePayload+"<!--", "", "--><string>"+placeholder+"</string>"+afterPayload)
	f.Add(beforePayload+"<![CDATA[", "", "]]>"+afterPayload)
	f.Add(beforePayload, "", "<string>second</string>"+afterPayload)
	f.Add(beforePayload, "", "</value>")
	f.Fuzz(func(t *testing.T, before, text, after string) {
		body := longResponse(before, text, after)
		got, ok := parseLongString(body)
		if !ok {
			return
		}
		if want, err := parseXML(body); err != nil || got.Text() != want.Text() {
			t.Errorf("the shortcut returns %q, the parser %q, %v", strings.TrimLeft(got.Text(), "x"), strings.TrimLeft(want.Text(), "x"), err)
		}
	})
}
