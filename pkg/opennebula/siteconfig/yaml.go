package siteconfig

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// This file reads and edits the YAML files of OpenNebula's Ruby programs.

// parseYAML returns the top-level mapping of a file, or nil if the file is empty.
func parseYAML(path, text string) (*yaml.Node, error) {
	var document yaml.Node
	if err := yaml.Unmarshal([]byte(text), &document); err != nil {
		return nil, fmt.Errorf("%w of %s, %w", errSyntax, path, err)
	}
	if len(document.Content) == 0 {
		return nil, nil
	}
	return document.Content[0], nil
}

// lookUp returns the value at a path of Ruby symbols such as ":server", or nil. As in Ruby, the last of repeated keys
// counts, and a quoted key is a string instead of a symbol.
func lookUp(node *yaml.Node, path ...string) *yaml.Node {
	for _, symbol := range path {
		if node == nil || node.Kind != yaml.MappingNode {
			return nil
		}
		var found *yaml.Node
		for pair := range slices.Chunk(node.Content, 2) {
			if pair[0].Value == symbol && pair[0].Style == 0 {
				found = pair[1]
			}
		}
		if found != nil && found.Kind == yaml.AliasNode {
			found = found.Alias
		}
		node = found
	}
	return node
}

// scalar returns the text of a value, or "" if it is missing.
func scalar(node *yaml.Node) string {
	if node == nil {
		return ""
	}
	return node.Value
}

// isTruthy reports whether Ruby takes the value as true. Only false and nil are not, so even a quoted "false" is.
func isTruthy(node *yaml.Node) bool {
	if node == nil {
		return false
	}
	isPlain := node.Kind == yaml.ScalarNode && node.Style == 0
	return !isPlain || !slices.Contains([]string{"", "~", "null", "false", "no", "off"}, strings.ToLower(node.Value))
}

var errNotEditable = errors.New("the value is not written in a form that keepone edits")

// replaceScalar returns the text with another value in the place of one that is on a single line.
func replaceScalar(text string, node *yaml.Node, value string) (string, error) {
	lines := strings.SplitAfter(text, "\n")
	isSimple := node.Kind == yaml.ScalarNode && node.Value != "" && node.Anchor == "" // an anchor would change other values too
	if !isSimple || node.Line > len(lines) {
		return "", errNotEditable
	}
	line := []rune(lines[node.Line-1])
	column := min(node.Column-1, len(line))
	before, rest := string(line[:column]), string(line[column:])
	if !strings.Contains(rest, node.Value) {
		return "", errNotEditable
	}
	lines[node.Line-1] = before + strings.Replace(rest, node.Value, value, 1)
	return strings.Join(lines, ""), nil
}

// appendLine returns the text with one more line, which ends as the other lines do.
func appendLine(text, line string) string {
	ending := "\n"
	if strings.Contains(text, "\r\n") {
		ending = "\r\n"
	}
	if text != "" && !strings.HasSuffix(text, "\n") {
		text += ending
	}
	return text + line + ending
}
