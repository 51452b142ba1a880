package corosync

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

// Quorum is the output of corosync-quorumtool -s -p.
type Quorum struct {
	Quorate  bool
	NodeID   uint32
	RingID   string
	Expected int // votes
	Total    int // present votes
	Needed   int // votes for a quorum
	Members  []Member
	// BreaksTies means that exactly half of the votes may be a quorum (auto_tie_breaker).
	BreaksTies bool
}

// Member is a node of this node's partition.
type Member struct {
	ID    uint32
	Votes int
	Name  string // in the cluster document; its address if corosync.conf has no name
	Local bool
	// HasDeviceVote means that the quorum device votes for a partition with this member.
	HasDeviceVote bool
}

// ParseQuorum reads the output of corosync-quorumtool -s -p (3.1). It returns an error if the line
// "Quorate" is missing.
func ParseQuorum(text []byte) (Quorum, error) {
	var q Quorum
	known, members := false, false
	for line := range strings.Lines(string(text)) {
		line = strings.TrimSpace(line)
		if strings.HasPrefix(line, "Nodeid") {
			members = true
			continue
		}
		if members {
			if m, ok := member(line); ok {
				q.Members = append(q.Members, m)
			}
			continue
		}
		key, value, ok := strings.Cut(line, ":")
		if !ok {
			continue
		}
		value = strings.TrimSpace(value)
		switch key {
		case "Quorate":
			known, q.Quorate = true, value == "Yes"
		case "Node ID":
			q.NodeID = uint32(number(value, 32))
		case "Ring ID":
			q.RingID = value
		case "Expected votes":
			q.Expected = int(number(value, 31))
		case "Total votes":
			q.Total = int(number(value, 31))
		case "Flags":
			q.BreaksTies = slices.Contains(strings.Fields(value), "AutoTieBreaker")
		case "Quorum":
			q.Needed = int(number(value, 31)) // "2 Activity blocked" without quorum
		}
	}
	if !known {
		return Quorum{}, errors.New("read corosync's quorum: no line \"Quorate\" in the output of corosync-quorumtool: is this corosync 3?")
	}
	return q, nil
}

// member reads a line such as "1  1  NR n1 (local)": id, votes, a column for the quorum device,
// name.
func member(line string) (Member, bool) {
	line, local := strings.CutSuffix(line, " (local)")
	fields := strings.Fields(line)
	if len(fields) < 3 {
		return Member{}, false
	}
	id, err := strconv.ParseUint(fields[0], 10, 32)
	if err != nil || id == 0 { // 0 is the quorum device
		return Member{}, false
	}
	votes, err := strconv.ParseUint(fields[1], 10, 31)
	if err != nil {
		return Member{}, false
	}
	return Member{
		ID: uint32(id), Votes: int(votes), Name: string(core.NodeFromHostName(fields[len(fields)-1])), Local: local,
		HasDeviceVote: len(fields) > 3 && slices.Contains(strings.Split(fields[2], ","), "V"), // as in "A,V,NMW"
	}, true
}

// number returns the number at the start of a string, or 0.
func number(text string, bits int) uint64 {
	digits, _, _ := strings.Cut(text, " ")
	n, err := strconv.ParseUint(digits, 10, bits)
	if err != nil {
		return 0
	}
	return n
}

// Totem is the timing that corosync uses.
type Totem struct {
	Token     time.Duration
	Consensus time.Duration
}

// ParseTotem reads the output of corosync-cmapctl, with lines such as "runtime.config.totem.token
// (u32) = 1000".
func ParseTotem(text []byte) (Totem, error) {
	var t Totem
	for line := range strings.Lines(string(text)) {
		key, value, ok := strings.Cut(strings.TrimSpace(line), " = ")
		if !ok {
			continue
		}
		name, _, _ := strings.Cut(key, " ")
		switch name {
		case "runtime.config.totem.token":
			t.Token = time.Duration(number(value, 32)) * time.Millisecond
		case "runtime.config.totem.consensus":
			t.Consensus = time.Duration(number(value, 32)) * time.Millisecond
		}
	}
	if t.Token == 0 || t.Consensus == 0 {
		return Totem{}, fmt.Errorf("read corosync's timing: token %s, consensus %s: corosync-cmapctl does not list both", t.Token, t.Consensus)
	}
	return t, nil
}
