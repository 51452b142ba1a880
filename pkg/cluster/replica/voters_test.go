package replica

import (
	"testing"

	"github.com/keepone-ha/keepone/pkg/core"
)

// TestPlanVoters: each row has the members and the steps that follow. Voters are in upper case. "-"
// marks a lost member, "?" one whose daemon does not answer now, "*" the leader.
func TestPlanVoters(t *testing.T) {
	for _, row := range []struct {
		members string
		want    string
	}{
		{"*A", ""},
		{"*Ab", ""}, // two voters survive no more failures than one
		{"*Abc", "+b +c"},
		{"*ABC", ""},
		{"*ABCd", ""},
		{"*ABCde", "+d +e"},
		{"*ABCDEfg", ""},
		{"*AB-Cd", "-c +d"},
		{"*AB-C", ""},
		{"*AB-CD", "-c"},
		{"*ABCDEFG", "-g -f"},
		{"*ABCD-EfG", "-e"},
		{"*A-b-c?d", ""}, // recovered: a guard without its daemon would be half of the votes
		{"*A-b-cd", ""},  // half of two votes, if it were lost again
		{"*A-b-cde", "+d +e"},
		{"*AB?Cd", ""},    // restarted: it keeps its vote
		{"*AB-C?d", ""},   // no other member could take its vote
		{"ABC*D", "-c"},   // the leader would have to step down first
		{"AB-C*D", "-c"},  // the leader would have to step down first
		{"ABCDE*F", "-e"}, // the leader would have to step down first
		{"AB*Cd-e-f", ""}, // a fourth voter would not survive more failures
		{"AB*Cde-f", "+d +e"},
	} {
		members, leader, of := parseMembers(row.members)
		got := ""
		for step := 0; step < 5; step++ {
			ch := PlanVoters(members, leader, func(n core.NodeName) VoterStatus { return of[n] })
			if ch == nil {
				break
			}
			sign := "-"
			if ch.Promote {
				sign = "+"
			}
			if got != "" {
				got += " "
			}
			got += sign + string(ch.Name)
			for i := range members {
				if members[i].Name == ch.Name {
					members[i].Voter = ch.Promote
				}
			}
		}
		if got != row.want {
			t.Errorf("%s: %q, want %q", row.members, got, row.want)
		}
	}
}

func parseMembers(text string) (members []Member, leader core.NodeName, of map[core.NodeName]VoterStatus) {
	of = map[core.NodeName]VoterStatus{}
	mark := ' '
	for _, c := range text {
		if c == '-' || c == '?' || c == '*' {
			mark = c
			continue
		}
		voter := c < 'a'
		if voter {
			c += 'a' - 'A'
		}
		name := core.NodeName(c)
		members = append(members, Member{Name: name, Voter: voter})
		of[name] = VoterStatus{Available: mark == ' ' || mark == '*', Lost: mark == '-'}
		if mark == '*' {
			leader = name
		}
		mark = ' '
	}
	return members, leader, of
}
