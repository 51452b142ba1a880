package hostsocket

import (
	"bytes"
	"encoding/base64"
	"encoding/xml"
	"errors"
	"fmt"
	"strings"
)

// ErrHost is an input without a host.
var ErrHost = errors.New("the input names no host")

// HostName returns the host that OpenNebula's host hook passes to fence_host.sh on standard input: the
// host's XML in base64. It also accepts the XML itself, and a plain host name.
func HostName(input []byte) (string, error) {
	text := bytes.TrimSpace(input)
	if decoded, err := base64.StdEncoding.DecodeString(strings.Join(strings.Fields(string(text)), "")); err == nil && isXML(decoded) {
		text = decoded
	}
	name := string(text)
	if isXML(text) {
		var host struct {
			XMLName xml.Name `xml:"HOST"`
			Name    string   `xml:"NAME"`
		}
		if err := xml.Unmarshal(text, &host); err != nil {
			return "", fmt.Errorf("%w: %w", ErrHost, err)
		}
		name = strings.TrimSpace(host.Name)
	}
	if !isHostName(name) {
		return "", ErrHost
	}
	return name, nil
}

func isXML(text []byte) bool { return bytes.HasPrefix(bytes.TrimSpace(text), []byte("<")) }
