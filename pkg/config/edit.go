package config

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/pelletier/go-toml/v2/unstable"

	"github.com/keepone-ha/keepone/pkg/core"
)

// NodeSection returns the [[node]] section of a new node, with the password of its BMC unchanged.
func NodeSection(node core.NodeSpec) string {
	w := &documentWriter{}
	w.line("[[node]]")
	w.text("name", string(node.Name))
	w.texts("links", stringers(node.Links))
	w.text("host_name", node.HostName)
	w.text("wake_on_lan", node.WakeOnLAN)
	if node.Witness {
		w.line("witness = true")
	}
	if bmc := node.BMC; bmc != nil {
		w.line("[node.bmc]")
		w.text("address", bmc.Address)
		w.text("user", bmc.User)
		w.text("password", bmc.Password)
		w.line("cipher_suite = %d", bmc.CipherSuite)
		w.text("guid", bmc.GUID)
	}
	return w.b.String()
}

// AddNode returns the document with the section of a new node after the last [[node]]. The rest of
// the text is unchanged. The result is not checked: the node may have the name of another one.
func AddNode(text string, node core.NodeSpec) (string, error) {
	end, err := nodesEnd(text)
	if err != nil {
		return "", err
	}
	newline := "\n"
	if strings.Contains(text, "\r\n") {
		newline = "\r\n"
	}
	before, after := text[:end], text[end:]
	if !strings.HasSuffix(before, "\n") {
		before += newline
	}
	section := newline + strings.ReplaceAll(NodeSection(node), "\n", newline)
	if line, _, _ := strings.Cut(after, "\n"); strings.TrimSpace(line) != "" {
		section += newline
	}
	return before + section + after, nil
}

// nodesEnd returns where the last [[node]] ends, with the comments that belong to it.
func nodesEnd(text string) (int, error) {
	start, next, err := lastNode(text)
	if err != nil {
		return 0, err
	}
	lines := strings.SplitAfter(text[start:next], "\n")
	isComment := func(line string) bool { return strings.HasPrefix(strings.TrimSpace(line), "#") }
	isBlank := func(line string) bool { return strings.TrimSpace(line) == "" }
	last := len(lines) - 1
	for isBlank(lines[last]) || isComment(lines[last]) { // the header is neither
		last--
	}
	keep := last + 1
	for keep < len(lines) && isComment(lines[keep]) {
		keep++
	}
	if strings.Join(lines[keep:], "") == "" && next < len(text) { // no blank line: the comments belong to the next section
		keep = last + 1
	}
	return start + len(strings.Join(lines[:keep], "")), nil
}

// lastNode returns where the last [[node]] begins, and where the next section that is not part of a
// node does.
func lastNode(text string) (start, next int, err error) {
	r := newDocumentReader("cluster document", text)
	if r.unparsable {
		return 0, 0, fmt.Errorf("add node: %w", r.problems.err())
	}
	start, next = -1, len(text)
	for _, h := range r.headers {
		switch {
		case h.top == "node":
			start, next = h.offset, len(text)
		case start >= 0:
			next = min(next, h.offset)
		}
	}
	if start < 0 {
		return 0, 0, errors.New("add node to the cluster document: it has no [[node]] section: write each node as a [[node]], not as a list")
	}
	return start, next, nil
}

// SetGUID returns the document with the GUID of a node's BMC. It returns an error if the BMC has one
// or is not in the document.
func SetGUID(text string, name core.NodeName, guid string) (string, error) {
	r := newDocumentReader("cluster document", text)
	if err := r.problems.err(); err != nil {
		return "", err
	}
	var address *value
	if all := r.root.entries["node"]; all != nil {
		i := slices.IndexFunc(all.elements, func(t *table) bool { return t.hasText("name", string(name)) })
		if i >= 0 && all.elements[i].entries["bmc"] != nil {
			bmc := all.elements[i].entries["bmc"]
			if found := bmc.entries["address"]; found != nil && bmc.entries["guid"] == nil {
				address = found.value
			}
		}
	}
	if address == nil || address.kind != unstable.String {
		return "", fmt.Errorf("the cluster document has no BMC without a GUID for node %s", name)
	}
	from, to := int(address.raw.Offset), int(address.raw.Offset+address.raw.Length)
	line := strings.LastIndexByte(text[:from], '\n') + 1
	key := text[line:from]
	at := strings.LastIndex(key, "address")
	if strings.Contains(key, "{") || at < 0 { // an inline table
		return text[:to] + ", guid = " + quoteTOML(guid) + text[to:], nil
	}
	newline := "\n"
	if strings.Contains(text, "\r\n") {
		newline = "\r\n"
	}
	return text[:line] + key[:at] + "guid" + key[at+len("address"):] + quoteTOML(guid) + newline + text[line:], nil
}

// ServiceSection returns the [[service]] section of a new service. Settings that have defaults are
// left out, and passwords are unchanged.
func ServiceSection(s core.ServiceSpec) string {
	w := &documentWriter{}
	w.line("[[service]]")
	w.text("name", string(s.Name))
	w.line("[service.volume]")
	w.text("lun", s.Volume.LUN)
	if s.Volume.Thin {
		w.line("thin = true")
	}
	w.text("pool", s.Volume.Pool)
	w.text("image", s.Volume.Image)
	w.text("fs", s.Volume.FS)
	w.text("mapper", s.Volume.Mapper)
	w.line("[service.network]")
	w.text("bridge", s.Network.Bridge)
	if s.Network.VLAN != 0 {
		w.line("vlan = %d", s.Network.VLAN)
	}
	w.texts("addresses", stringers(s.Network.Addresses))
	if s.Network.Gateway.IsValid() {
		w.text("gateway", s.Network.Gateway.String())
	}
	for _, probe := range s.Probes {
		w.line("[[service.probe]]")
		w.text("kind", probe.Kind)
		w.line("port = %d", probe.Port)
		w.text("user", probe.User)
		w.text("password", probe.Password)
		w.text("action", probe.Action)
	}
	w.shares(s.Shares)
	switch {
	case s.Backup.Declined:
		w.line("[service.backup]")
		w.text("to", NoBackups)
	case s.Backup.Place.To != "":
		w.line("[service.backup]")
		w.text("to", s.Backup.Place.To)
	}
	return w.b.String()
}
