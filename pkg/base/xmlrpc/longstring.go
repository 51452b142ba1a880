package xmlrpc

import (
	"bytes"
	"slices"
	"strings"
)

// A list of VMs or hosts arrives as one string of megabytes, with all its tags escaped. encoding/xml needs longer to unescape
// that string than to parse the list in it. This file is a shortcut for such responses.

const (
	// longString is the size from which the shortcut is used.
	longString = 4 << 10
	// placeholder takes the place of the string while the rest of the response is parsed.
	placeholder = "keepone-long-string"
)

// parseLongString parses a successful response whose payload is a long string. It returns false for anything unusual, which
// is left to the XML parser.
func parseLongString(body []byte) (Answer, bool) {
	const openTag, closeTag = "<string>", "</string>"
	before, rest, _ := bytes.Cut(body, []byte(openTag))
	end := bytes.IndexByte(rest, '<')
	if end < longString || !bytes.HasPrefix(rest[end:], []byte(closeTag)) {
		return Answer{}, false
	}
	after := rest[end:]
	// The tag might be inside a comment or a CDATA section.
	if bytes.Contains(before, []byte("<!")) || bytes.Contains(after, []byte(placeholder)) || bytes.Contains(before, []byte(placeholder)) {
		return Answer{}, false
	}
	envelope, err := parseXML(slices.Concat(before, []byte(openTag+placeholder), after))
	if err != nil || envelope.Text() != placeholder {
		return Answer{}, false
	}
	text, ok := unescape(replaceInvalidXML(rest[:end]))
	return Answer{value{String: &text}}, ok
}

// entities contains the references that OpenNebula's XML-RPC server writes.
var entities = []struct {
	name []byte
	char byte
}{
	{[]byte("&lt;"), '<'},
	{[]byte("&gt;"), '>'},
	{[]byte("&amp;"), '&'},
	{[]byte("&quot;"), '"'},
	{[]byte("&apos;"), '\''},
	{[]byte("&#x0d;"), '\r'},
}

// unescape returns character data as text. It returns false for another reference, for a carriage return, which XML
// normalizes, and for the end of a CDATA section, which XML forbids here.
func unescape(data []byte) (string, bool) {
	if bytes.IndexByte(data, '\r') >= 0 || bytes.Contains(data, []byte("]]>")) {
		return "", false
	}
	var text strings.Builder
	text.Grow(len(data))
	for {
		at := bytes.IndexByte(data, '&')
		if at < 0 {
			text.Write(data)
			return text.String(), true
		}
		char, size := entityAt(data[at:])
		if size == 0 {
			return "", false
		}
		text.Write(data[:at])
		text.WriteByte(char)
		data = data[at+size:]
	}
}

// entityAt returns the character and the length of the reference at the beginning of data. The length is 0 for an unknown one.
func entityAt(data []byte) (char byte, size int) {
	for _, entity := range entities {
		if bytes.HasPrefix(data, entity.name) {
			return entity.char, len(entity.name)
		}
	}
	return 0, 0
}
