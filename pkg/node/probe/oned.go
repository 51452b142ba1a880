package probe

import (
	"encoding/xml"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/keepone-ha/keepone/pkg/base/xmlrpc"
)

// parseVersion parses the response to one.system.version.
func parseVersion(body []byte) (string, error) {
	answer, err := xmlrpc.Parse(body)
	if err != nil {
		return "", err
	}
	if answer.Text() == "" {
		return "", errors.New("oned sent no version")
	}
	return xmlrpc.Excerpt(answer.Text()), nil
}

// raftState is STATE in the response to one.zone.raftstatus.
type raftState int

// States of oned's own Raft group.
const (
	raftSolo raftState = iota
	raftCandidate
	raftFollower
	raftLeader
)

func (s raftState) String() string {
	if s < raftSolo || s > raftLeader {
		return "state " + strconv.Itoa(int(s))
	}
	return [...]string{"solo", "candidate", "follower", "leader"}[s]
}

// serves reports whether oned accepts changes in this state.
func (s raftState) serves() bool { return s == raftSolo || s == raftLeader }

// parseRaft parses the response to one.zone.raftstatus: a string with <RAFT> … <STATE>n</STATE> … </RAFT>.
func parseRaft(body []byte) (raftState, error) {
	answer, err := xmlrpc.Parse(body)
	if err != nil {
		return 0, err
	}
	payload := answer.Text()
	var raft struct {
		XMLName xml.Name `xml:"RAFT"`
		State   string   `xml:"STATE"`
	}
	if err := xmlrpc.Unmarshal(payload, &raft); err != nil {
		return 0, fmt.Errorf("raft status is not XML (%s): %q", xmlrpc.SyntaxError(err), xmlrpc.Excerpt(payload))
	}
	state, err := strconv.Atoi(strings.TrimSpace(raft.State))
	if err != nil {
		return 0, fmt.Errorf("raft status has no STATE: %q", xmlrpc.Excerpt(payload))
	}
	return raftState(state), nil
}
