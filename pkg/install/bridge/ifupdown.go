package bridge

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// stanza is a part of an interfaces(5) file: a line that begins one, its options, and the comments and
// empty lines after it.
type stanza struct {
	words   []string // of the first line; none: the part before the first stanza
	lines   []string // all lines as they are
	options int      // lines up to the last option
}

// keywords begin a stanza, and so does everything that begins with allow-.
var keywords = []string{"iface", "mapping", "auto", "source", "source-directory", "template", "no-auto-down", "no-scripts", "rename"}

func parseInterfaces(text string) []stanza {
	all := []stanza{{}}
	continued := false
	for line := range strings.Lines(text) {
		line = strings.TrimRight(line, "\r\n")
		words := strings.Fields(line)
		empty := len(words) == 0 || strings.HasPrefix(words[0], "#")
		if !continued && !empty && beginsStanza(words[0]) {
			all = append(all, stanza{words: words})
		}
		s := &all[len(all)-1]
		s.lines = append(s.lines, line)
		hasContent := !empty || continued
		if hasContent {
			s.options = len(s.lines)
		}
		continued = hasContent && strings.HasSuffix(line, `\`)
	}
	return all
}

func beginsStanza(word string) bool {
	return slices.Contains(keywords, word) || strings.HasPrefix(word, "allow-")
}

func (s stanza) configures(name string) bool {
	return len(s.words) > 1 && s.words[0] == "iface" && s.words[1] == name
}

// interfacesFile returns the file that configures the interface. It follows source and
// source-directory.
func interfacesFile(path, name string) (string, error) {
	var found []string
	seen := map[string]bool{}
	var read func(path string) error
	read = func(path string) error {
		if seen[path] {
			return nil
		}
		seen[path] = true
		text, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		for _, s := range parseInterfaces(string(text)) {
			if s.configures(name) && !slices.Contains(found, path) {
				found = append(found, path)
			}
			if len(s.words) > 1 && s.words[0] == "mapping" && slices.Contains(s.words[1:], name) {
				return byHand("%s has a mapping for %s", path, name)
			}
			for _, more := range sourced(path, s.words) {
				if err := read(more); err != nil {
					return err
				}
			}
		}
		return nil
	}
	if err := read(path); err != nil {
		return "", err
	}
	switch len(found) {
	case 0:
		return "", byHand("%s does not configure %s", path, name)
	case 1:
		return found[0], nil
	}
	return "", byHand("%s configure %s", strings.Join(found, " and "), name)
}

// sourced returns the files that a source line names.
func sourced(from string, words []string) []string {
	if len(words) < 2 || (words[0] != "source" && words[0] != "source-directory") {
		return nil
	}
	var files []string
	for _, pattern := range words[1:] {
		if !filepath.IsAbs(pattern) {
			pattern = filepath.Join(filepath.Dir(from), pattern)
		}
		if words[0] == "source-directory" {
			pattern = filepath.Join(pattern, "*")
		}
		found, _ := filepath.Glob(pattern) // an invalid pattern matches nothing
		for _, path := range found {
			name := filepath.Base(path)
			ignored := words[0] == "source-directory" && strings.Trim(strings.ToLower(name), "abcdefghijklmnopqrstuvwxyz0123456789_-") != ""
			if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() && !ignored {
				files = append(files, path)
			}
		}
	}
	return files
}

// bridgeInterfaces returns the file with the addresses of port moved to a new bridge on it.
func bridgeInterfaces(text, port, bridge string) (string, error) {
	var out []string
	first := true
	for _, s := range parseInterfaces(text) {
		if !s.configures(port) {
			if s.configures(bridge) {
				return "", byHand("the file already contains an interface %s", bridge)
			}
			out = append(out, s.lines...)
			continue
		}
		own, moved, err := s.split(port, bridge)
		if err != nil {
			return "", err
		}
		if len(s.words) < 4 {
			return "", byHand("%q has no address family or method", strings.Join(s.words, " "))
		}
		if first {
			out = append(out, "iface "+port+" inet manual")
			out = append(out, own...)
			out = append(out, "", "auto "+bridge)
		} else if len(own) > 0 {
			return "", byHand("%s has the option %q in a second section", port, strings.TrimSpace(own[0]))
		}
		out = append(out, "iface "+bridge+" "+strings.Join(s.words[2:], " "))
		if first {
			out = append(out, "\tbridge_ports "+port, "\tbridge_hw "+port, "\tbridge_stp off", "\tbridge_fd 0")
		}
		out = append(out, moved...)
		out = append(out, s.lines[s.options:]...)
		first = false
	}
	if first {
		return "", errors.New("the file does not configure " + port)
	}
	return strings.Join(out, "\n") + "\n", nil
}

var (
	// addressOptions belong to the interface that has the addresses (interfaces(5)).
	addressOptions = []string{
		"address", "netmask", "broadcast", "network", "gateway", "metric", "pointopoint", "scope", "label", "hostname", "client", "vendor",
		"leasehours", "leasetime", "accept_ra", "autoconf", "request_prefix", "ll-attempts", "dad-attempts", "dad-interval",
		"preferred-lifetime", "privext", "dhcp",
	}
	// cableOptions belong to the card, bond or VLAN below the bridge.
	cableOptions = []string{"hwaddress", "mtu", "link-speed", "link-duplex", "bond", "slaves"}
	// hooks are options that run commands. The command decides whether a hook moves to the bridge.
	hooks = []string{"up", "post-up", "pre-up", "down", "pre-down", "post-down"}
)

// split returns the option lines that stay with the port, and those that move to the bridge.
func (s stanza) split(port, bridge string) (own, moved []string, err error) {
	lines := s.lines[1:s.options]
	comments := ""
	for i := 0; i < len(lines); i++ {
		words := strings.Fields(lines[i])
		if len(words) == 0 || strings.HasPrefix(words[0], "#") {
			comments += lines[i] + "\n"
			continue
		}
		line := comments + lines[i] // a comment goes with the option below it
		comments = ""
		for strings.HasSuffix(line, `\`) && i+1 < len(lines) {
			i++
			line += "\n" + lines[i]
		}
		switch option := words[0]; {
		case slices.Contains(addressOptions, option) || strings.HasPrefix(option, "dns-"):
			moved = append(moved, line)
		case slices.Contains(cableOptions, option) || hasPrefix(option, "bond-", "bond_", "vlan-", "vlan_", "ethernet-", "ethtool-", "offload-", "hardware-"):
			own = append(own, line)
		case slices.Contains(hooks, option) && strings.Contains(line, " route "):
			moved = append(moved, renamed(line, port, bridge))
		case slices.Contains(hooks, option) && strings.Contains(line, "ethtool"):
			own = append(own, line)
		default:
			return nil, nil, byHand("%s has the option %q, and keepone does not know whether it belongs to the bridge", port, strings.TrimSpace(line))
		}
	}
	return own, moved, nil
}

func hasPrefix(text string, all ...string) bool {
	return slices.ContainsFunc(all, func(prefix string) bool { return strings.HasPrefix(text, prefix) })
}

// renamed replaces a name where it is a whole word.
func renamed(line, from, to string) string {
	var out strings.Builder
	for rest := line; ; {
		i := strings.Index(rest, from)
		if i < 0 {
			return out.String() + rest
		}
		end := i + len(from)
		whole := (i == 0 || strings.ContainsRune(" \t", rune(rest[i-1]))) && (end == len(rest) || strings.ContainsRune(" \t;", rune(rest[end])))
		out.WriteString(rest[:i])
		if whole {
			out.WriteString(to)
		} else {
			out.WriteString(from)
		}
		rest = rest[end:]
	}
}

func byHand(format string, args ...any) error {
	return fmt.Errorf("%w: "+format, append([]any{ErrByHand}, args...)...)
}
