package config

import (
	"fmt"
	"slices"

	"github.com/pelletier/go-toml/v2/unstable"
)

// maxText is the maximum size of a file. A document with 15 nodes and 32 services has about 20 KiB.
const maxText = 1 << 20

// maxDepth limits the parts of a dotted key, and the nesting of values. The cost of deeper ones grows quadratically. No
// valid file comes close, so the limit also applies to stored documents.
const maxDepth = 16

// maxItems limits the keys, tables and list elements of a new document, because the time to check them grows
// quadratically. A large cluster has a few thousand.
const maxItems = 20_000

// The limits of single values in a new document. The status and the history repeat such values.
const (
	maxName      = 255  // bytes of the values of nameKeys
	maxValue     = 4096 // bytes of any other string that is shown: the longest path of Linux
	maxAddresses = 64   // of one service
)

var nameKeys = []string{"pool", "namespace", "image", "user"}

// checkLengths reports strings that are too long. Secrets are never shown, so only the size of the document limits them.
func checkLengths(r *reader) {
	for _, t := range r.root.texts(nil, "") {
		limit := maxValue
		if slices.Contains(nameKeys, t.key()) {
			limit = maxName
		}
		if len(t.text) > limit && !t.isSecret() {
			r.add(t.position, "%s is longer than %d bytes", t.path, limit)
		}
	}
}

// checkAddressCount reports each address beyond the limit, so that ParseChange lets a stored document lose such addresses
// but not gain any.
func checkAddressCount(doc document) {
	for _, service := range doc.services {
		network := service.at.table("network")
		for i, address := range network.texts("addresses") {
			if i >= maxAddresses {
				network.r.add(address.position, "service %s has more than %d addresses: remove this one", service.Name, maxAddresses)
			}
		}
	}
}

// isTooDeep reports whether a node, which is depth levels below its expression, exceeds maxDepth. Each part of a key and
// each array counts as a level.
func isTooDeep(node *unstable.Node, depth int) bool {
	switch node.Kind {
	case unstable.KeyValue, unstable.Table, unstable.ArrayTable:
		for keys := node.Key(); keys.Next(); {
			depth++
		}
	case unstable.Array:
		depth++
	}
	if depth > maxDepth {
		return true
	}
	for children := node.Children(); children.Next(); {
		if isTooDeep(children.Node(), depth) {
			return true
		}
	}
	return false
}

// CheckSyntax returns a Problems if a text is not TOML, or exceeds the limits of all files of keepone.
func CheckSyntax(file, text string) error {
	if err := checkItemCount(file, text); err != nil {
		return err
	}
	if r := newReader(file, text); r.unparsable {
		return r.problems.err()
	}
	return nil
}

// checkItemCount returns a Problems if text has more than maxItems. It leaves syntax errors to the reader.
func checkItemCount(file, text string) error {
	var parser unstable.Parser
	parser.Reset(parsable(text))
	items := 0
	for parser.NextExpression() {
		items += countItems(parser.Expression())
		if items > maxItems {
			return Problems{{File: file, Message: fmt.Sprintf("the file is too large: it has more than %d keys, tables and list elements", maxItems)}}
		}
	}
	return nil
}

func countItems(node *unstable.Node) int {
	items := 0
	switch node.Kind {
	case unstable.KeyValue, unstable.Table, unstable.ArrayTable:
		items++
	}
	for children := node.Children(); children.Next(); {
		items += countItems(children.Node())
		if node.Kind == unstable.Array {
			items++
		}
	}
	return items
}
