package server

import (
	"bytes"
	"encoding/json"
	"slices"
	"strings"
)

// shownState contains the lines of the state that an open page has received.
type shownState struct{ lines []string }

// next returns the event that sends the page a new state: the whole state at first, and then only the changes. A
// page that receives no event for some seconds reports that it has no connection.
func (s *shownState) next(state string) []byte {
	had := s.lines
	s.lines = strings.Split(strings.TrimSuffix(strings.ReplaceAll(state, "\r", ""), "\n"), "\n")
	switch {
	case had == nil || state == reload:
		return []byte("event: live\ndata: " + strings.Join(s.lines, "\ndata: ") + "\n\n")
	case slices.Equal(had, s.lines):
		return []byte("event: same\ndata: -\n\n")
	}
	b := bytes.NewBufferString("event: patch\ndata: ")
	out := json.NewEncoder(b)
	out.SetEscapeHTML(false)
	_ = out.Encode(changes(had, s.lines)) // encoding strings and numbers to memory can't fail
	return append(b.Bytes(), '\n')
}

// changes returns the parts from which page.js builds the new lines. Each part is a line, or the start and the
// length of a range of old lines.
func changes(old, lines []string) []any {
	first := make(map[string]int, len(old))
	for i, line := range slices.Backward(old) {
		first[line] = i
	}
	var parts []any
	for next := 0; len(lines) > 0; { // next is the old line that would follow
		start, known := first[lines[0]]
		if next < len(old) && old[next] == lines[0] {
			start = next
		}
		if !known {
			parts = append(parts, lines[0])
			lines = lines[1:]
			next++
			continue
		}
		n := 1
		for n < len(lines) && start+n < len(old) && old[start+n] == lines[n] {
			n++
		}
		parts = append(parts, [2]int{start, n})
		lines = lines[n:]
		next = start + n
	}
	return parts
}
