package harness

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/test/lab"
)

const marksFile = "/run/keepone/services/" + Service + "/marks"

// CurrentMarks prints the marks of the newest run, without its epoch and number.
const CurrentMarks = `run=$(tail -n 1 ` + marksFile + ` | cut -d' ' -f1,2); grep "^$run " ` + marksFile + ` | cut -d' ' -f3`

// AwaitMark waits until the newest run on a node has a mark.
func AwaitMark(ctx context.Context, n *lab.Node, mark string) error {
	return Await(ctx, 10*time.Second, "the mark "+mark+" on "+n.Name, func() error {
		out, err := Sh(ctx, n, CurrentMarks)
		return errors.Join(err, Contains("the marks", out, []string{mark}))
	})
}

func SameInit(n *lab.Node, before int) error {
	after, err := ContainerInit(n)
	if err == nil && after != before {
		err = fmt.Errorf("the container on %s was restarted", n.Name)
	}
	return err
}
