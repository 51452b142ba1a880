package onedtest

import (
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/keepone-ha/keepone/pkg/base/xmlrpc"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
)

// Call is a request to the XML-RPC API, without its login.
type Call struct {
	Method string
	Args   []string
}

// ReadCall reads the body of a request.
func ReadCall(body io.Reader) (Call, error) {
	var request struct {
		Method string `xml:"methodName"`
		Params []struct {
			Value struct {
				Text string `xml:",chardata"`
			} `xml:",any"`
		} `xml:"params>param>value"`
	}
	if err := xml.NewDecoder(body).Decode(&request); err != nil {
		return Call{}, fmt.Errorf("read a call: %w", err)
	}
	call := Call{Method: request.Method}
	for _, p := range request.Params[1:] {
		call.Args = append(call.Args, p.Value.Text)
	}
	return call, nil
}

// Number returns an argument that is a number.
func (c Call) Number(i int) int {
	n, _ := strconv.Atoi(c.Args[i]) // the real client has written it
	return n
}

// Response returns the body of the response with a result or an error.
func (c Call) Response(result string, err error) string {
	ok, code, kind := 1, 0, "string"
	if refusal, is := errors.AsType[*xmlrpc.Refusal](err); is {
		ok, code, result = 0, refusal.Code, refusal.Text
	} else if err != nil {
		ok, code, result = 0, codeAction, err.Error()
	} else if strings.HasSuffix(c.Method, ".allocate") {
		kind = "i4"
	}
	var escaped strings.Builder
	_ = xml.EscapeText(&escaped, []byte(result)) // a Builder can't fail
	return fmt.Sprintf(`<?xml version="1.0"?><methodResponse><params><param><value><array><data><value><boolean>%d</boolean></value>`+
		`<value><%s>%s</%[2]s></value><value><i4>%[4]d</i4></value></data></array></value></param></params></methodResponse>`, ok, kind, escaped.String(), code)
}

// Respond carries out a call, and returns its result. An error is an *xmlrpc.Refusal.
func (c *Cloud) Respond(call Call) (string, error) {
	if result, isReading := c.Read(call); isReading {
		return result, nil
	}
	switch call.Method {
	case "one.host.status":
		c.SetHost(c.Host(call.Number(0)), oned.HostStatus(call.Number(1)))
	case "one.host.update":
		name, value, _ := strings.Cut(call.Args[1], "=")
		c.Mark(c.Host(call.Number(0)), name, strings.Trim(value, `"`))
	case "one.vm.action":
		return "", c.Act(c.VM(call.Number(1)), call.Args[0])
	case "one.vm.migrate":
		return "", c.Migrate(c.VM(call.Number(0)), c.Host(call.Number(1)), call.Args[2] == "1")
	case "one.vm.recover":
		return "", c.Recover(c.VM(call.Number(0)), oned.Recovery(call.Number(1)))
	case "one.vm.lock":
		return "", c.SetLock(c.VM(call.Number(0)), oned.Lock(call.Number(1)))
	case "one.vm.unlock":
		return "", c.SetLock(c.VM(call.Number(0)), oned.Unlocked)
	case "one.hook.allocate":
		c.Hooks = append(c.Hooks, call.Args[0])
		return strconv.Itoa(len(c.Hooks) - 1), nil
	case "one.hook.update":
		c.Hooks[call.Number(0)] = definitionOf(c.Hooks[call.Number(0)]) + call.Args[1]
	case "one.hook.delete":
		c.Hooks[call.Number(0)] = ""
	default:
		return "", refuse("the model does not know the method %s", call.Method)
	}
	return "", nil
}

// HookDefinition returns the lines of a hook's template that can't be updated.
func HookDefinition(name string) string { return fmt.Sprintf("NAME = %q\nTYPE = \"state\"\n", name) }

func isOfDefinition(line string) bool {
	return strings.HasPrefix(line, "NAME = ") || strings.HasPrefix(line, "TYPE = ")
}

func definitionOf(template string) string {
	var kept strings.Builder
	for line := range strings.Lines(template) {
		if isOfDefinition(line) {
			kept.WriteString(line)
		}
	}
	return kept.String()
}
