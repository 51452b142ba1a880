package xmlrpc_test

import (
	"encoding/xml"
	"errors"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/base/xmlrpc"
)

// call is what oned reads of a request.
type call struct {
	Method string `xml:"methodName"`
	Params []struct {
		String  *string `xml:"string"`
		Int     *string `xml:"i4"`
		Boolean *string `xml:"boolean"`
	} `xml:"params>param>value"`
}

func TestEncode(t *testing.T) {
	text := "web <&> \"1\" ]]>\n\té"
	body := xmlrpc.Encode("one.x", xmlrpc.String(text), xmlrpc.Int(-2), xmlrpc.Bool(true), xmlrpc.Bool(false), xmlrpc.String(""))
	var got call
	if err := xml.Unmarshal(body, &got); err != nil {
		t.Fatalf("%v: %s", err, body)
	}
	if got.Method != "one.x" || len(got.Params) != 5 {
		t.Fatalf("encoded %s", body)
	}
	p := got.Params
	if *p[0].String != text || *p[1].Int != "-2" || *p[2].Boolean != "1" || *p[3].Boolean != "0" || *p[4].String != "" {
		t.Errorf("encoded %s", body)
	}
}

const (
	head = `<?xml version="1.0"?><methodResponse><params><param><value><array><data>`
	tail = `</data></array></value></param></params></methodResponse>`
)

func TestParse(t *testing.T) {
	text, err := xmlrpc.Parse([]byte(head + `<value><boolean>1</boolean></value><value><string>a&lt;b</string></value><value><i4>0</i4></value>` + tail))
	if err != nil || text.Text() != "a<b" {
		t.Errorf("string: %q, %v", text.Text(), err)
	}
	if _, err := text.Int(); err == nil {
		t.Error("a string was taken for a number")
	}
	number, err := xmlrpc.Parse([]byte(head + `<value><boolean>1</boolean></value><value><i4>17</i4></value><value><i4>0</i4></value>` + tail))
	if id, err2 := number.Int(); err != nil || err2 != nil || id != 17 {
		t.Errorf("number: %d, %v, %v", id, err, err2)
	}
	// A failed call of OpenNebula 7 has an 8-byte integer at the end.
	_, err = xmlrpc.Parse([]byte(head + `<value><boolean>0</boolean></value><value><string>[one.vm.action] Not authorized</string></value>` +
		`<value><i4>512</i4></value><value><i4>-1</i4></value><value><i8>18446744073709551615</i8></value>` + tail))
	var refusal *xmlrpc.Refusal
	if !errors.As(err, &refusal) || !refusal.Login() || refusal.Code != xmlrpc.CodeAuthorization || !strings.Contains(refusal.Text, "Not authorized") {
		t.Errorf("refusal: %v", err)
	}
}

// TestIllegible: drivers print colours, and names in other encodings.
func TestIllegible(t *testing.T) {
	answer, err := xmlrpc.Parse([]byte(head + "<value><boolean>1</boolean></value><value><string>a\x1b[31m gr\xfc\xdfe ü\n</string></value>" + tail))
	if want := "a?[31m gr\uFFFD\uFFFDe ü\n"; err != nil || answer.Text() != want {
		t.Errorf("%q, %v, want %q", answer.Text(), err, want)
	}
}

func FuzzParse(f *testing.F) {
	for _, seed := range []string{
		"", "<methodResponse/>",
		head + "<value><boolean>1</boolean></value><value><string>6.8</string></value>" + tail,
		head + "<value><boolean>0</boolean></value><value><string>no</string></value><value><i4>256</i4></value>" + tail,
		head + "<value><boolean>1</boolean></value><value><int>7</int></value>" + tail,
		"<methodResponse><fault><value><struct><member><name>faultCode</name><value><int>4</int></value></member></struct></value></fault></methodResponse>",
	} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		answer, err := xmlrpc.Parse(body)
		if err != nil && (answer.Text() != "" || len(err.Error()) > 1000 || strings.Contains(err.Error(), "\n")) {
			t.Errorf("not fit for a log line, or with a payload %q: %q", answer.Text(), err)
		}
	})
}
