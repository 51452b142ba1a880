package guard

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/core"
)

// leasesName is the file that keeps the deadlines when the guard restarts. They are readings of
// CLOCK_BOOTTIME, which restarts with the node, and so the file is in the run directory, which is
// lost with the node.
//
// An old file has earlier deadlines than the last guard knew, so that a restarted guard contains too soon at
// worst. Without the file, running services are contained at once (I5). This stops no service that has a lease:
// before it starts, an activation queries the guard for the lease, and the guard has saved it by then.
const leasesName = "guard.leases"

// Encode returns the content of guard.leases. Its lines are "term N", "maintenance N TERM SEQ",
// "until SERVICE EPOCH N" and "seen SERVICE EPOCH N".
func (l *Leases) Encode() []byte {
	var b []byte
	b = fmt.Appendf(b, "keepone-leases 1\nterm %d\nmaintenance %d %d %d\n", l.term, l.maintenance, l.order.term, l.order.seq)
	appendGrants := func(key string, times map[GrantID]boottime.Time) {
		for _, id := range slices.SortedFunc(maps.Keys(times), compareGrants) {
			b = fmt.Appendf(b, "%s %s %d %d\n", key, id.Service, id.Epoch, times[id])
		}
	}
	appendGrants("until", l.until)
	appendGrants("seen", l.seen)
	return append(b, "end\n"...)
}

func compareGrants(a, b GrantID) int {
	if c := strings.Compare(string(a.Service), string(b.Service)); c != 0 {
		return c
	}
	if a.Epoch < b.Epoch {
		return -1
	}
	return 1
}

var errLeaseFile = errors.New("guard.leases is damaged")

// Decode reads the content of guard.leases. After an error the leases are unchanged.
func (l *Leases) Decode(text string) error {
	lines := strings.Split(strings.TrimSuffix(text, "\n"), "\n")
	if len(lines) < 2 || lines[0] != "keepone-leases 1" || lines[len(lines)-1] != "end" {
		return errLeaseFile
	}
	loaded := NewLeases(l.lease)
	for _, line := range lines[1 : len(lines)-1] {
		if !loaded.decodeLine(strings.Fields(line)) {
			return fmt.Errorf("%w: %q", errLeaseFile, line)
		}
	}
	*l = *loaded
	return nil
}

func (l *Leases) decodeLine(f []string) bool {
	numbers := make([]uint64, 0, 3)
	first := 1
	if len(f) > 0 && (f[0] == "until" || f[0] == "seen") {
		first = 2
	}
	for _, field := range f[min(first, len(f)):] {
		n, err := strconv.ParseUint(field, 10, 63)
		if err != nil {
			return false
		}
		numbers = append(numbers, n)
	}
	switch {
	case len(f) == 2 && f[0] == "term":
		l.term = numbers[0]
	case len(f) == 4 && f[0] == "maintenance":
		l.maintenance = boottime.Time(numbers[0])
		l.order = ackOrder{numbers[1], numbers[2]}
	case len(f) == 4 && f[0] == "until":
		l.until[GrantID{core.ServiceName(f[1]), core.Epoch(numbers[0])}] = boottime.Time(numbers[1])
	case len(f) == 4 && f[0] == "seen":
		l.seen[GrantID{core.ServiceName(f[1]), core.Epoch(numbers[0])}] = boottime.Time(numbers[1])
	default:
		return false
	}
	return true
}
