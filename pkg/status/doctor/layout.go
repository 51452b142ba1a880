package doctor

import (
	"context"
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/helper"
	"github.com/keepone-ha/keepone/pkg/storage"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
)

// A survey starts a process, connects to Ceph, runs some commands, and opens the images.
const (
	// surveyTimeout is below the 10 s for which a command waits for a query.
	surveyTimeout = 8 * time.Second
	// doctorSurveyTimeout is as long as the members' checks, which run at the same time and compete with the survey.
	doctorSurveyTimeout = bmcTimeout
)

// Survey queries where Ceph's daemons and the services' data are, and which permissions this node's key has. It
// opens its own connection, because Ceph applies changed caps to new connections only.
func (c *Ceph) Survey(ctx context.Context, spec core.Spec) (ceph.Survey, error) {
	return c.survey(ctx, spec, surveyTimeout, storage.Survey{})
}

// SurveyForDoctor is like Survey, with a longer timeout for a busy node.
func (c *Ceph) SurveyForDoctor(ctx context.Context, spec core.Spec) (ceph.Survey, error) {
	return c.survey(ctx, spec, doctorSurveyTimeout, storage.Survey{})
}

func (c *Ceph) survey(ctx context.Context, spec core.Spec, timeout time.Duration, options storage.Survey) (ceph.Survey, error) {
	if !spec.UsesCeph() {
		return ceph.Survey{}, nil
	}
	ctx, cancel := clock.WithTimeout(ctx, timeout)
	defer cancel()
	request := helper.Request{Limit: timeout, Survey: &options}
	for _, svc := range spec.Services {
		if storageOf(svc.Volume).inCeph {
			request.Survey.Volumes = append(request.Survey.Volumes, svc.Volume)
		}
	}
	connection := c.connect()
	defer connection.Close()
	answer, err := connection.Do(ctx, request)
	if err != nil {
		return ceph.Survey{}, fmt.Errorf("query Ceph's layout: %w", err)
	}
	if answer.Survey == nil {
		return ceph.Survey{}, errEmpty
	}
	return *answer.Survey, nil
}

// layout checks whether Ceph survives the loss of each node. A witness need not have access to Ceph.
func (e *examination) layout(self core.NodeName, found api.Ceph) {
	const what = "Ceph's layout"
	if spec := e.state.Spec.Node(self); spec != nil && spec.Witness && found.Problem != "" {
		e.add("", what, "", "not checked, because "+string(self)+" is a witness: run `keepone doctor` on another node")
		return
	}
	if found.Problem != "" {
		e.add("", what, found.Problem, "")
		return
	}
	for _, f := range found.Survey.Findings(e.state.Spec.Nodes, found.User) {
		if f.Risk != "" {
			e.checks = append(e.checks, api.Check{What: f.What, OK: true, Note: true, Text: f.Risk})
			continue
		}
		e.add("", f.What, f.Problem, f.Fine)
	}
}

// upkeepTimeout allows for several requests to monitors, one of which may have just gone down.
const upkeepTimeout = 10 * time.Second

// Ask sends a request for planned work on the nodes. No failover waits for it.
func (c *Ceph) Ask(ctx context.Context, r helper.Request) (helper.Response, error) {
	ctx, cancel := clock.WithTimeout(ctx, upkeepTimeout)
	defer cancel()
	conn := c.connect() // of its own: a monitor that hangs must not delay the checks of the storage
	defer conn.Close()
	r.Limit = upkeepTimeout
	return conn.Do(ctx, r)
}
