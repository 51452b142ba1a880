package config

import (
	"encoding/json"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/pelletier/go-toml/v2/unstable"

	"github.com/keepone-ha/keepone/pkg/core"
)

// example contains the values by which an unchanged packaging/deb/cluster.toml is recognised.
var example = struct {
	cluster   string
	addresses []string
}{"garage", []string{"10.0.0.1", "10.1.0.1", "10.1.0.101", "10.0.0.50/24", "10.0.0.254"}}

// maxStored is the maximum size of a Raft log entry, see pkg/cluster/wire. The entry contains the text and the parsed settings.
const maxStored = 1 << 20

// checkSize reports a document that the cluster could not store.
func checkSize(r *reader, doc document) {
	const (
		sealing = 100     // extra bytes of a sealed password
		others  = 4 << 10 // the rest of the entry
	)
	text, err := json.Marshal(r.text)
	settings, err2 := json.Marshal(doc.spec())
	if err != nil || err2 != nil {
		return // cannot happen: both contain only plain values
	}
	if len(text)+len(settings)+sealing*len(r.root.secrets(nil, ""))+others > maxStored {
		r.add(position{}, "the document is too large: its text and its parsed settings must fit into 1 MiB together. Shorten its comments")
	}
}

// checkUserInput reports values that are valid, but can't be what the operator wants.
func checkUserInput(r *reader, doc document) {
	checkCopiedTexts(r, doc)
	checkDevices(r, doc)
	for _, machine := range machinesOf(doc) {
		if machine.bmc.Address != "" || machine.bmc.GUID != "" {
			checkBMC(machine.at.table("bmc"), machine.bmc)
		}
	}
	checkSharedBMCs(r, doc)
	checkAddresses(r, doc)
	checkHostNames(doc)
	checkProbeCount(doc)
	checkPrograms(doc)
	checkLengths(r)
	checkAddressCount(doc)
	checkSize(r, doc)
	for _, service := range doc.services {
		if service.at.isEmpty("nodes") {
			service.at.problem("nodes", fmt.Sprintf("nodes of service %s is empty: name the nodes that may run it, "+
				"or delete the line to allow all nodes except witnesses", service.Name))
		}
	}
}

// checkCopiedTexts reports placeholders, hidden passwords, and characters that were copied from a
// web page. It reports each kind once, because a file may have many of them.
func checkCopiedTexts(r *reader, doc document) {
	var dots, hiddenAt []keyedString
	for _, t := range r.root.texts(nil, "") {
		text := strings.TrimSpace(t.text)
		switch {
		case text == "…" || text == "...":
			dots = append(dots, t)
		case t.isSecret() && (text == hiddenText || text == hiddenPassword), isScriptOption(t.key()) && strings.HasSuffix(text, hiddenText):
			hiddenAt = append(hiddenAt, t)
		default:
			r.checkCharacters(t)
		}
	}
	if len(hiddenAt) > 0 {
		r.add(hiddenAt[0].position, "the passwords are hidden in this file. As root, run `keepone config show --document` and edit its output instead")
	}
	untouched := untouchedExample(doc)
	switch {
	case untouched && len(dots) > 0:
		r.add(doc.nodes[0].at.position("links"), "this is the unchanged example: write your own addresses, and your passwords instead of \"…\" (line %s)",
			lineNumbers(dots))
	case untouched:
		r.add(doc.nodes[0].at.position("links"), "all addresses are those of the example: use your own. If these are yours, change the cluster's name %s",
			example.cluster)
	case len(dots) == 1:
		r.add(dots[0].position, "%s is a placeholder, %q: write the real value", dots[0].path, strings.TrimSpace(dots[0].text))
	case len(dots) > 1:
		r.add(dots[0].position, "%s is a placeholder, %q (also on line %s): write the real value",
			dots[0].path, strings.TrimSpace(dots[0].text), lineNumbers(dots[1:]))
	}
}

// checkCharacters reports characters that were copied from a web page or a word processor. A text
// that needs such a character can have it as an escape sequence, such as \u00A0.
func (r *reader) checkCharacters(t keyedString) {
	raw := string(r.parser.Raw(t.raw))
	for _, c := range raw {
		if strings.ContainsRune(invisible, c) {
			r.add(t.position, "%s: %s. If you need it, write \\u%04X", t.path, characterProblem(c), c)
			return
		}
	}
	text := []rune(t.text)
	if len(text) < 2 {
		return
	}
	first, last := text[0], text[len(text)-1]
	if strings.ContainsRune(typographicQuotes, first) && strings.ContainsRune(typographicQuotes, last) && strings.ContainsRune(raw, first) {
		r.add(t.position, "%s has typographic quotes inside its quotes: delete them. If you need them, write \\u%04X and \\u%04X",
			t.path, first, last)
	}
}

// keyedString is a string with its position and full key.
type keyedString struct {
	stringAt
	path string
	raw  unstable.Range
}

// key returns the last part of the path.
func (f keyedString) key() string { return f.path[strings.LastIndexByte(f.path, '.')+1:] }

// isSecret reports whether the string is a password or a word of a command, which are hidden when they are shown.
func (f keyedString) isSecret() bool {
	key := f.key()
	if strings.HasSuffix(f.path, "."+optionsKey+"."+key) {
		return isSecretOption(key, f.text) || f.text == hiddenText
	}
	return slices.Contains(secretKeys, key) || key == commandKey
}

// texts appends every string in t to found, in the order of the file.
func (t *table) texts(found []keyedString, path string) []keyedString {
	if t.value != nil && t.value.kind == unstable.String {
		found = append(found, keyedString{stringAt{t.value.text, t.position}, path, t.value.raw})
	}
	for _, key := range t.keys {
		found = t.entries[key].texts(found, joinPath(path, key))
	}
	for _, element := range t.elements {
		found = element.texts(found, path)
	}
	if path == "" {
		slices.SortStableFunc(found, func(a, b keyedString) int { return int(a.raw.Offset) - int(b.raw.Offset) })
	}
	return found
}

// lineNumbers lists the lines of found, which is in the file's order.
func lineNumbers(found []keyedString) lineList {
	var numbers []string
	for _, f := range found {
		numbers = append(numbers, strconv.Itoa(f.line))
	}
	return lineList(strings.Join(slices.Compact(numbers), ", "))
}

// untouchedExample reports whether the document has the name and all addresses of the example.
func untouchedExample(doc document) bool {
	if doc.top.Cluster != example.cluster || len(doc.nodes) == 0 {
		return false
	}
	var have []string
	for _, node := range doc.nodes {
		have = append(have, stringers(node.Links)...)
		if node.BMC != nil {
			have = append(have, node.BMC.Address)
		}
	}
	for _, service := range doc.services {
		have = append(have, stringers(service.Network.Addresses)...)
		if service.Network.Gateway.IsValid() {
			have = append(have, service.Network.Gateway.String())
		}
	}
	return slices.Equal(have, example.addresses)
}

// checkBMC reports an address or a GUID that can't be that of a BMC.
func checkBMC(at section, bmc core.BMCSpec) {
	address, full := bmc.Address, at.fullKey("address")
	host, port := splitBMC(address)
	number, err := strconv.Atoi(port)
	_, notIP := netip.ParseAddr(host)
	switch {
	case address == "":
	case strings.Contains(address, "://"):
		at.problem("address", fmt.Sprintf("%s is %q, a URL: write only the host, without %s", full, address, address[:strings.Index(address, "://")+3]))
	case strings.Trim(host, "0123456789.") == "" && notIP != nil:
		at.problem("address", fmt.Sprintf("%s is %q: that is not an IPv4 address, which has four numbers from 0 to 255", full, address))
	case err != nil || number < 1 || number > 65535:
		at.problem("address", fmt.Sprintf("%s is %q: the port must be a number from 1 to 65535", full, address))
	}
	if guid := canonicalGUID(bmc.GUID); guid != "" && guid != "…" && guid != "..." {
		switch {
		case len(guid) != 32 || strings.Trim(guid, "0123456789abcdef") != "":
			at.problem("guid", fmt.Sprintf("%s is %q: a GUID has 32 hexadecimal digits. Leave it out if you don't know it", at.fullKey("guid"), bmc.GUID))
		case strings.Trim(guid, "0") == "" || strings.Trim(guid, "f") == "":
			at.problem("guid", fmt.Sprintf("%s is %q, which many BMCs report: leave it out", at.fullKey("guid"), bmc.GUID))
		}
	}
}

func canonicalGUID(guid string) string {
	return strings.ToLower(strings.ReplaceAll(strings.TrimSpace(guid), "-", ""))
}

// bmcPort is the default port of a BMC.
const bmcPort = "623"

func splitBMC(address string) (host, port string) {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return address, bmcPort
	}
	return host, port
}

// canonicalBMC returns the same result for all spellings of a BMC's address.
func canonicalBMC(address string) string {
	host, port := splitBMC(address)
	host = strings.ToLower(strings.TrimSuffix(host, "."))
	if ip, err := netip.ParseAddr(host); err == nil {
		host = ip.Unmap().String()
	}
	return net.JoinHostPort(host, strings.TrimLeft(port, "+0"))
}

// checkSharedBMCs reports two machines with the same BMC whose address is written in two ways.
// checkUnique finds identical spellings. I3: such a BMC would prove one machine off although only the other
// one is.
func checkSharedBMCs(r *reader, doc document) {
	seen := map[string]machinePart{}
	for _, machine := range machinesOf(doc) {
		if machine.bmc.Address == "" {
			continue
		}
		key := canonicalBMC(machine.bmc.Address)
		other, ok := seen[key]
		if !ok {
			seen[key] = machine
			continue
		}
		if other.bmc.Address != machine.bmc.Address {
			otherLine := lineNumber(other.at.table("bmc").position("address").line)
			r.add(machine.at.table("bmc").position("address"), "%s and %s have the same BMC: %s is %s, line %d. Each machine needs its own",
				other.name, machine.name, machine.bmc.Address, other.bmc.Address, otherLine)
		}
	}
}
