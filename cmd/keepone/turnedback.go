package main

import "context"

// turnedBack warns before a volume gets the state of an earlier time.
const turnedBack = "If it is a front-end of OpenNebula, it then believes that virtual machines run where they ran at that time. " +
	"Start none before `keepone opennebula reconcile` has compared that with what really runs. " +
	"If keepone can log in to OpenNebula, and its own upgrade is finalized, it disables the hosts until then."

// confirmTurnBack is confirm with that warning, which is also printed with --yes.
func (c *cli) confirmTurnBack(ctx context.Context, what string) error {
	if c.yes {
		c.printNotice("keepone: the volume gets another state. %s", turnedBack)
	}
	return c.confirm(ctx, what+" "+turnedBack)
}
