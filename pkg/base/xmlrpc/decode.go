package xmlrpc

import (
	"encoding/xml"
	"fmt"
	"io"
	"strings"
)

// oned runs in a container whose root user keepone does not trust, and a VM's owner writes parts of its documents. An element
// of a few bytes can take hundreds in memory, so the size of a response alone does not limit what it costs.
const (
	// MaxDepth limits how deep the elements of a document are nested. OpenNebula needs about ten levels.
	MaxDepth = 64
	// MaxElements limits the elements and attributes of one object, such as a VM with the records of all its migrations.
	MaxElements = 250_000
	// maxEnvelopeElements limits those of XML-RPC itself. A response of OpenNebula has about twenty.
	maxEnvelopeElements = 1_000
)

// Decoder reads a document from the front-end, and fails beyond MaxDepth and MaxElements.
type Decoder struct {
	*xml.Decoder
	tokens *limitedTokens
}

// NewDecoder returns a Decoder for a text.
func NewDecoder(text string) Decoder { return newDecoder(strings.NewReader(text), MaxElements) }

func newDecoder(text io.Reader, maxElements int) Decoder {
	tokens := &limitedTokens{raw: xml.NewDecoder(text), maxElements: maxElements}
	return Decoder{Decoder: xml.NewTokenDecoder(tokens), tokens: tokens}
}

// BeginObject applies MaxElements anew, for the next object of a pool.
func (d Decoder) BeginObject() { d.tokens.elements = 0 }

// Unmarshal is xml.Unmarshal for a document from the front-end.
func Unmarshal(text string, v any) error { return NewDecoder(text).Decode(v) }

// limitedTokens is an xml.TokenReader that counts. The xml.Decoder that reads from it matches the tags.
type limitedTokens struct {
	raw                          *xml.Decoder
	depth, elements, maxElements int
}

func (l *limitedTokens) Token() (xml.Token, error) {
	token, err := l.raw.RawToken()
	switch element := token.(type) {
	case xml.StartElement:
		l.depth++
		l.elements += 1 + len(element.Attr)
	case xml.EndElement:
		l.depth--
	}
	switch {
	case l.depth > MaxDepth:
		return nil, fmt.Errorf("elements are nested more than %d deep", MaxDepth)
	case l.elements > l.maxElements:
		return nil, fmt.Errorf("it has more than %d elements", l.maxElements)
	}
	return token, err
}
