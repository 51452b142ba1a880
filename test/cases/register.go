package cases

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/lab"
)

// caseLimit bounds one case: forming takes 10 s, and each failover a few more.
const caseLimit = 150 * time.Second

// needs lists the programs that cases use.
var needs = []string{"keeponed", "keepone", "keepone-guard", lab.FrontendProgram}

// kind describes a case's lab.
type kind struct {
	nodes  int
	spread bool
	timing lab.CephTiming // with spread
	long   bool           // only with ALL=1
	bare   bool           // no volume and no running service: the case creates them
	edit   edit           // changes the document; nil: no change
	system *system        // nil: the front-end starts at once
	// clients: the service is in the clients' network, where the nodes have no address
	clients bool
}

// add registers a case that gets a formed cluster. After the case no storage client may have
// written after a later one had (I6). That is checked with one OSD.
func add(name string, k kind, run func(ctx context.Context, c *cluster) error) {
	limit, before := caseLimit, prepareSystem
	if k.system == nil {
		before = nil
	} else {
		limit = systemLimit
	}
	lab.Register(lab.Case{
		Prepare: before, Name: name, Nodes: k.nodes, CephSpread: k.spread, CephTiming: k.timing, LogWriters: !k.spread, Limit: limit, Long: k.long, Needs: needs,
		Run: func(ctx context.Context, t *lab.T) error {
			begin := form
			if k.bare {
				begin = prepare
			}
			edits := []edit{k.system.use}
			if k.edit != nil {
				edits = append(edits, k.edit)
			}
			if k.clients {
				if err := t.AddClients(ctx); err != nil {
					return err
				}
				edits = append(edits, amongClients)
			}
			c, err := begin(ctx, t.Lab, edits...)
			if err != nil {
				return err
			}
			err = run(ctx, c)
			if k.spread { // several OSDs have no common order of their answers
				return err
			}
			if said := twoWriters(t.Lab); len(said) > 0 {
				err = errors.Join(err, fmt.Errorf("%w: %s", lab.ErrBroken, strings.Join(said, "; ")))
			}
			return err
		},
	})
}
