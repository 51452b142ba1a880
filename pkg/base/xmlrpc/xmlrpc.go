// Package xmlrpc encodes calls of OpenNebula's XML-RPC API, sends them, and parses the responses.
package xmlrpc

import (
	"bytes"
	"encoding/xml"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"
)

// Argument of a call: String, Int or Bool.
type Argument struct{ tag, text string }

// String returns a string argument. The text needs no escaping.
func String(text string) Argument { return Argument{"string", text} }

// Int returns an integer argument.
func Int(n int) Argument { return Argument{"i4", strconv.Itoa(n)} }

// Bool returns a boolean argument.
func Bool(yes bool) Argument {
	if yes {
		return Argument{"boolean", "1"}
	}
	return Argument{"boolean", "0"}
}

// Encode returns the body of a call.
func Encode(method string, arguments ...Argument) []byte {
	var b bytes.Buffer
	b.WriteString(`<?xml version="1.0"?><methodCall><methodName>`)
	_ = xml.EscapeText(&b, []byte(method))
	b.WriteString(`</methodName><params>`)
	for _, a := range arguments {
		b.WriteString(`<param><value><` + a.tag + `>`)
		_ = xml.EscapeText(&b, []byte(a.text))
		b.WriteString(`</` + a.tag + `></value></param>`)
	}
	b.WriteString(`</params></methodCall>`)
	return b.Bytes()
}

// value is an XML-RPC value of a type that OpenNebula uses in responses.
type value struct {
	Text    string   `xml:",chardata"`
	String  *string  `xml:"string"`
	Boolean *string  `xml:"boolean"`
	Int     *string  `xml:"i4"`
	Integer *string  `xml:"int"`
	Array   []value  `xml:"array>data>value"`
	Members []member `xml:"struct>member"`
}

type member struct {
	Name  string `xml:"name"`
	Value value  `xml:"value"`
}

// text returns a string, or the text of a value without a type.
func (v value) text() string {
	if v.String != nil {
		return *v.String
	}
	return strings.TrimSpace(v.Text)
}

// number returns an integer.
func (v value) number() (int, bool) {
	for _, text := range []*string{v.Int, v.Integer} {
		if text != nil {
			n, err := strconv.Atoi(strings.TrimSpace(*text))
			return n, err == nil
		}
	}
	return 0, false
}

type methodResponse struct {
	XMLName xml.Name `xml:"methodResponse"`
	Params  []value  `xml:"params>param>value"`
	Fault   *value   `xml:"fault>value"`
}

// Answer is the payload of a call that succeeded.
type Answer struct{ payload value }

// Text returns a payload that is a string. It is empty for any other.
func (a Answer) Text() string { return a.payload.text() }

// Int returns a payload that is an integer, such as an object's ID.
func (a Answer) Int() (int, error) {
	n, ok := a.payload.number()
	if !ok {
		return 0, errors.New("oned's response contains no number")
	}
	return n, nil
}

// Parse parses OpenNebula's [success, payload, error code, …]. A fault is an error with the service's
// message, and a refused call is a *Refusal.
func Parse(body []byte) (Answer, error) {
	if answer, ok := parseLongString(body); ok {
		return answer, nil
	}
	return parseXML(body)
}

func parseXML(body []byte) (Answer, error) {
	var response methodResponse
	if err := newDecoder(bytes.NewReader(replaceInvalidXML(body)), maxEnvelopeElements).Decode(&response); err != nil {
		return Answer{}, fmt.Errorf("response is not XML-RPC (%s): %q", SyntaxError(err), Excerpt(string(body)))
	}
	if response.Fault != nil {
		return Answer{}, faultOf(*response.Fault)
	}
	if len(response.Params) != 1 || len(response.Params[0].Array) < 2 {
		return Answer{}, fmt.Errorf("response is not from OpenNebula: %q", Excerpt(string(body)))
	}
	answer := response.Params[0].Array
	switch ok := answer[0].Boolean; {
	case ok == nil:
		return Answer{}, fmt.Errorf("response is not from OpenNebula: %q", Excerpt(string(body)))
	case strings.TrimSpace(*ok) != "1":
		refusal := &Refusal{Text: Excerpt(answer[1].text())}
		if len(answer) > 2 {
			refusal.Code, _ = answer[2].number()
		}
		return Answer{}, refusal
	}
	return Answer{answer[1]}, nil
}

// replaceInvalidXML replaces what XML does not permit. OpenNebula stores the output of drivers as it is, and one
// such character in the error message of one VM would make the whole pool unreadable.
func replaceInvalidXML(body []byte) []byte {
	isControl := func(r rune) bool {
		switch r {
		case '\t', '\n', '\r':
			return false
		case '\uFFFE', '\uFFFF':
			return true
		}
		return r < ' '
	}
	if utf8.Valid(body) && !bytes.ContainsFunc(body, isControl) {
		return body
	}
	return bytes.Map(func(r rune) rune {
		if isControl(r) {
			return '?'
		}
		return r // utf8.RuneError for a byte that is no UTF-8
	}, body)
}

// Refusal is returned for a call that oned rejected with success = false.
type Refusal struct {
	Code int // one of OpenNebula's error codes; 0: none was sent
	Text string
}

func (e *Refusal) Error() string { return "oned refused: " + e.Text }

// OpenNebula's error codes for a failed login, for a user without the permission, and for an object
// that does not exist.
const (
	CodeAuthentication = 0x0100
	CodeAuthorization  = 0x0200
	CodeNoExists       = 0x0400
)

// Login reports whether oned refused the user, and not the call itself.
func (e *Refusal) Login() bool {
	return e.Code == CodeAuthentication || e.Code == CodeAuthorization
}

// Fault is the error of a call that the server has not understood.
type Fault struct {
	Code int
	text string
}

// CodeNoMethod is the Code for a method that the server does not have.
const CodeNoMethod = -506

func (f *Fault) Error() string { return "XML-RPC fault: " + f.text }

func faultOf(fault value) *Fault {
	var f Fault
	code, text := "", ""
	for _, m := range fault.Members {
		switch m.Name {
		case "faultCode":
			if n, ok := m.Value.number(); ok {
				f.Code, code = n, strconv.Itoa(n)
			}
		case "faultString":
			text = m.Value.text()
		}
	}
	f.text = Excerpt(strings.TrimSpace(code + " " + text))
	return &f
}

// SyntaxError returns the error of the XML parser, which may quote the whole response, as a short line.
func SyntaxError(err error) string {
	var syntax *xml.SyntaxError
	if errors.As(err, &syntax) {
		return Excerpt(syntax.Msg)
	}
	return Excerpt(err.Error())
}

// maxExcerpt limits how much of a response is reported.
const maxExcerpt = 160

// Excerpt returns the beginning of a service's response, short enough for a log line.
func Excerpt(s string) string { return Line(s, maxExcerpt) }

// Line returns the beginning of a text as one line.
func Line(s string, limit int) string {
	beginning := s[:min(len(s), 4*limit)] // the rest is not even searched for blanks
	line := strings.Join(strings.Fields(strings.ToValidUTF8(beginning, "?")), " ")
	if len(line) <= limit && beginning == s {
		return line
	}
	return strings.ToValidUTF8(line[:min(len(line), limit)], "") + "…"
}
