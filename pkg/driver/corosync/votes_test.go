package corosync

import "testing"

func TestVotesWithoutANode(t *testing.T) {
	const head = "Quorate: Yes\nExpected votes: 3\nTotal votes: 3\nQuorum: 2\nFlags: Quorate Qdevice\nNodeid Votes Qdevice Name\n"
	for name, tt := range map[string]struct {
		members string
		want    int
	}{
		"three nodes":                   {"1 1 NR n1 (local)\n2 1 NR n2\n3 1 NR n3\n", 2},
		"two votes":                     {"1 2 NR n1 (local)\n2 1 NR n2\n", 1},
		"not a member":                  {"2 2 NR n2 (local)\n3 1 NR n3\n", 3},
		"a quorum device":               {"1 1 A,V,NMW n1 (local)\n2 1 A,V,NMW n2\n0 1 Qdevice\n", 2},
		"the device votes only for one": {"1 1 A,V,NMW n1 (local)\n2 1 A,NV,NMW n2\n0 1 Qdevice\n", 1},
	} {
		q, err := ParseQuorum([]byte(head + tt.members))
		if got := q.VotesWithout("n1"); err != nil || got != tt.want {
			t.Errorf("%s: got %d votes and %v, want %d", name, got, err, tt.want)
		}
	}
}

func TestTieNeedsATieBreaker(t *testing.T) {
	for flags, want := range map[string]bool{"Quorate": false, "Quorate AutoTieBreaker": true} {
		q, err := ParseQuorum([]byte("Quorate: Yes\nExpected votes: 4\nFlags: " + flags + "\n"))
		if err != nil || q.IsTie(2) != want || q.IsTie(1) {
			t.Errorf("%s: got %+v and %v, want a tie with two votes: %t", flags, q, err, want)
		}
	}
}
