package xmlrpc_test

import (
	"runtime"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/base/xmlrpc"
)

// allocatedBy returns how many bytes f allocates. No other test may run meanwhile.
func allocatedBy(f func()) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}

func TestBloatedEnvelopeIsRefusedCheaply(t *testing.T) {
	const size = 4 << 20
	for want, body := range map[string][]byte{
		"nested more than 64 deep": []byte("<methodResponse>" + strings.Repeat("<a>", size/3)),
		"more than 1000 elements":  []byte(head + strings.Repeat("<value/>", size/8) + tail),
	} {
		var err error
		allocated := allocatedBy(func() { _, err = xmlrpc.Parse(body) })
		if err == nil || !strings.Contains(err.Error(), want) || allocated > 2*size {
			t.Errorf("got %v after %d bytes of memory, want %q", err, allocated, want)
		}
	}
}

func TestLimitsOfADocument(t *testing.T) {
	nested := func(depth int) string { return strings.Repeat("<a>", depth) + strings.Repeat("</a>", depth) }
	flat := func(elements int) string { return "<a>" + strings.Repeat("<b/>", elements-1) + "</a>" }
	for _, c := range []struct {
		name, text string
		isValid    bool
	}{
		{"deepest", nested(xmlrpc.MaxDepth), true},
		{"too deep", nested(xmlrpc.MaxDepth + 1), false},
		{"tags in text", "<a><![CDATA[" + strings.Repeat("<a>", 2*xmlrpc.MaxDepth) + "]]></a>", true},
		{"largest", flat(xmlrpc.MaxElements), true},
		{"too large", flat(xmlrpc.MaxElements + 1), false},
		{"tags that do not match", "<a><b></a></b>", false},
		{"cut off", "<a><b>", false},
	} {
		if err := xmlrpc.Unmarshal(c.text, new(struct{})); (err == nil) != c.isValid {
			t.Errorf("%s: got %v", c.name, err)
		}
	}
}

func TestEachObjectOfAPoolHasItsOwnLimit(t *testing.T) {
	object := "<a>" + strings.Repeat("<b/>", xmlrpc.MaxElements*2/3) + "</a>"
	decoder := xmlrpc.NewDecoder(object + object)
	for range 2 {
		decoder.BeginObject()
		if err := decoder.Decode(new(struct{})); err != nil {
			t.Fatal(err)
		}
	}
}
