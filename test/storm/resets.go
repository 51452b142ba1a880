package storm

import (
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/test/lab"
)

// since says from when on a fault explains the end of its node's boot. It explains it until the
// cluster has recovered.
type since int

const (
	fromStroke since = iota + 1
	onceSilent       // when the node was silent long enough to be powered off by keepone or Pacemaker
)

// resets are the ways in which a fault may end a boot. A fault without any must not reset its node.
type resets map[lab.Ending]since

var (
	powerLost  = resets{lab.PowerCut: fromStroke}
	maybeLost  = resets{lab.PowerCut: onceSilent}
	hangs      = resets{lab.PowerCut: onceSilent, lab.WatchdogReset: fromStroke}
	rebootsNow = resets{lab.Rebooted: fromStroke}
)

// explanation is a fault on a node, with its times.
type explanation struct {
	node   string
	resets resets
	struck time.Time
	whole  time.Time // zero until the cluster has recovered
}

// explains reports whether the fault explains this end of a boot of its node.
func (e explanation) explains(end lab.BootEnd, silence time.Duration) bool {
	from := e.struck
	switch e.resets[end.By] {
	case fromStroke:
	case onceSilent:
		from = from.Add(silence)
	default:
		return false
	}
	return !end.At.Before(from) && (e.whole.IsZero() || !end.At.After(e.whole))
}

// unexplainedResets returns the boots of a node that ended during the storm without an explanation.
func unexplainedResets(node string, ends []lab.BootEnd, began time.Time, faults []explanation, silence time.Duration) (missing []string) {
	for _, end := range ends {
		explained := end.At.Before(began)
		for _, e := range faults {
			explained = explained || e.node == node && e.explains(end, silence)
		}
		if !explained {
			missing = append(missing, fmt.Sprintf("%s was reset at %s (%s), and no fault explains it", node, end.At.Format(time.TimeOnly), end.By))
		}
	}
	return missing
}

// explain records which resets a fault on a node explains.
func (s *storm) explain(k *faultKind, struck *lab.Node) {
	for _, n := range s.Nodes() {
		if n == struck || k.everywhere {
			s.explained = append(s.explained, explanation{node: n.Name, resets: k.resets, struck: time.Now()})
		}
	}
}

// wholeAgain records that the cluster has recovered from the faults so far.
func (s *storm) wholeAgain() {
	for i := range s.explained {
		if s.explained[i].whole.IsZero() {
			s.explained[i].whole = time.Now()
		}
	}
}

// unexplainedResets returns those of all nodes.
func (s *storm) unexplainedResets() (missing []string) {
	for _, n := range s.Nodes() {
		missing = append(missing, unexplainedResets(n.Name, n.BootEnds(), s.began, s.explained, s.orders.silence())...)
	}
	return missing
}
