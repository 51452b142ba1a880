package adopt

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strings"
)

const onedConfPath = "/etc/one/oned.conf"

// raftHooks are the sections of oned.conf with the commands that oned runs when it gains or loses the leadership.
var raftHooks = []string{"RAFT_LEADER_HOOK", "RAFT_FOLLOWER_HOOK"}

// onedConf is the text of oned.conf. It can be edited without changing comments or layout.
type onedConf struct {
	text string
	// syntax has the length of text. Comments are spaces in it, and the contents of strings are underscores, so
	// that a search finds neither.
	syntax string
}

// span is a range of bytes in oned.conf.
type span struct{ from, to int }

func parseOnedConf(text string) onedConf {
	syntax := []byte(text)
	var inString, inComment, escaped bool
	for i, c := range syntax {
		switch {
		case inComment && c == '\n':
			inComment = false
		case inComment:
			syntax[i] = ' '
		case inString && c == '"' && !escaped:
			inString = false
		case inString:
			syntax[i] = '_'
			escaped = c == '\\'
		case c == '"':
			inString = true
		case c == '#':
			inComment = true
			syntax[i] = ' '
		}
	}
	return onedConf{text, string(syntax)}
}

// readOnedConf returns oned.conf of the old machine. It contains the password of the database.
func (m Machine) readOnedConf(ctx context.Context) (onedConf, error) {
	text, err := m.Run(ctx, nil, "cat", onedConfPath)
	if err != nil {
		return onedConf{}, fmt.Errorf("read %s on %s: %w", onedConfPath, m.Target, err)
	}
	return parseOnedConf(text), nil
}

// sections returns each "NAME = [ … ]". oned ignores the case of names.
func (c onedConf) sections(name string) []span {
	var found []span
	for _, at := range regexp.MustCompile(`(?i)\b`+name+`\s*=\s*\[[^\]]*\]`).FindAllStringIndex(c.syntax, -1) {
		found = append(found, span{at[0], at[1]})
	}
	return found
}

// values returns the value of a key, with its quotes, in each section of a name.
func (c onedConf) values(section, key string) []span {
	pattern := regexp.MustCompile(`(?i)\b` + key + `\s*=\s*("_*"|[^\s,\]]+)`)
	var found []span
	for _, s := range c.sections(section) {
		if at := pattern.FindStringSubmatchIndex(c.syntax[s.from:s.to]); at != nil {
			found = append(found, span{s.from + at[2], s.from + at[3]})
		}
	}
	return found
}

// value returns the first value of a key in a section, or "".
func (c onedConf) value(section, key string) string {
	found := c.values(section, key)
	if len(found) == 0 {
		return ""
	}
	text := c.text[found[0].from:found[0].to]
	if inner, quoted := strings.CutPrefix(text, `"`); quoted {
		return strings.ReplaceAll(strings.TrimSuffix(inner, `"`), `\"`, `"`)
	}
	return text
}

// replace returns the configuration with a text in place of each span. The spans are in ascending order.
func (c onedConf) replace(spans []span, with string) onedConf {
	text := c.text
	for _, s := range slices.Backward(spans) {
		text = text[:s.from] + with + text[s.to:]
	}
	return parseOnedConf(text)
}

// floating returns the addresses that the leader's hook adds. The arguments of raft/vip.sh are "leader" and pairs
// of an interface and an address.
func (c onedConf) floating() []netip.Addr {
	var found []netip.Addr
	for word := range strings.FieldsSeq(c.value("RAFT_LEADER_HOOK", "ARGUMENTS")) {
		text, _, _ := strings.Cut(word, "/")
		if address, err := netip.ParseAddr(text); err == nil {
			found = append(found, address)
		}
	}
	return found
}

// single returns the configuration for a front-end without a zone. With a SERVER_ID, oned would wait for an election
// forever. The hooks are removed too, because opennebula.service runs the follower's hook after every stop, which
// would remove the address of the container.
func (c onedConf) single() (string, error) {
	ids := c.values("FEDERATION", "SERVER_ID")
	if len(ids) == 0 {
		return "", errors.New("the section FEDERATION has no SERVER_ID")
	}
	c = c.replace(ids, "-1")
	for _, hook := range raftHooks {
		c = c.replace(c.sections(hook), "# keepone adopt removed a Raft hook here.\n")
	}
	return c.text, nil
}
