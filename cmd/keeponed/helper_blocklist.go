//go:build cgo

package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/node/helper"
	"github.com/keepone-ha/keepone/pkg/storage"
	"github.com/keepone-ha/keepone/pkg/storage/lun"
	"github.com/keepone-ha/keepone/pkg/storage/rbd"
	"github.com/keepone-ha/keepone/pkg/storage/takeover"
)

// requestTimeout is the timeout of a request without one.
const requestTimeout = 10 * time.Second

// errHung makes the helper exit, so that the daemon starts a new one.
var errHung = errors.New("a request to Ceph is stuck")

// helperBlocklist responds to each Request line with a Response line within its Limit, until its input is closed.
func helperBlocklist(_ context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer) error {
	var ceph storage.Ceph
	flags := flag.NewFlagSet("keeponed helper blocklist", flag.ContinueOnError)
	flags.SetOutput(stderr)
	flags.StringVar(&ceph.Conf, "conf", "/etc/ceph/ceph.conf", "ceph.conf")
	flags.StringVar(&ceph.Keyring, "keyring", "", "keyring")
	flags.StringVar(&ceph.User, "user", "keepone", "client, without client.")
	flags.StringVar(&ceph.Monitors, "monitors", "", "file with the monitors that Ceph has reported")
	if err := flags.Parse(args); err != nil {
		return fmt.Errorf("%w: %w", errHelper, err)
	}
	requests, answers := make(chan helper.Request), make(chan helper.Response, 1)
	defer close(requests)
	go (&controller{ceph: ceph, tended: lun.Tended{}}).serve(requests, answers) // returns with requests, or hangs in Ceph until the process exits
	lines, out := json.NewDecoder(bufio.NewReader(stdin)), json.NewEncoder(stdout)
	for {
		var r helper.Request
		switch err := lines.Decode(&r); {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return fmt.Errorf("read request: %w", err)
		}
		answer, err := dispatch(r, requests, answers)
		if failed := out.Encode(answer); failed != nil {
			return fmt.Errorf("write response: %w", failed)
		}
		if err != nil {
			return err
		}
	}
}

// dispatch passes a request to the controller and returns its response. It returns errHung after the request's timeout.
func dispatch(r helper.Request, requests chan<- helper.Request, answers <-chan helper.Response) (helper.Response, error) {
	if r.Limit <= 0 {
		r.Limit = requestTimeout
	}
	timer := time.NewTimer(r.Limit)
	defer timer.Stop()
	away := helper.Response{ID: r.ID, Failure: &fault.Failure{
		Code: fault.CodeCephAway, Message: fmt.Sprintf("Ceph did not respond within %v: check `ceph status`", r.Limit),
	}}
	if volume := volumeOf(r); volume.LUN != "" {
		away.Failure.Message = fmt.Sprintf("LUN %s did not respond within %v: check its target and its paths", volume.Name(), r.Limit)
	}
	select {
	case requests <- r:
	case <-timer.C: // still connecting
		return away, errHung
	}
	select {
	case answer := <-answers:
		return answer, nil
	case <-timer.C:
		return away, errHung
	}
}

// controller owns the open connection.
type controller struct {
	ceph   storage.Ceph
	conn   *rbd.Conn
	tended lun.Tended
}

func (c *controller) serve(requests <-chan helper.Request, answers chan<- helper.Response) {
	for r := range requests {
		answer := helper.Response{ID: r.ID}
		if err := c.handle(r, &answer); err != nil {
			answer.Failure = fault.AsFailure(err)
			c.dropIfBroken(answer.Failure.Code)
		}
		answers <- answer
	}
}

// connect makes sure that a connection is open whose timeout suits a request with the given timeout. With 12 s for
// the request, Ceph's client gets 5 s for each of its queries. A slow cluster has longer timeouts.
func (c *controller) connect(limit time.Duration) error {
	ceph := c.ceph
	ceph.Timeout = limit * 5 / 12
	if c.conn != nil && c.conn.Timeout() >= ceph.Timeout {
		return nil
	}
	if c.conn != nil {
		c.conn.Close()
		c.conn = nil
	}
	conn, err := rbd.Control(ceph)
	if err != nil {
		return err
	}
	c.conn = conn
	return nil
}

// dropIfBroken drops a connection that can't be used: it was cut off, or a call hangs in it.
func (c *controller) dropIfBroken(code fault.Code) {
	if c.conn != nil && (code == fault.CodeBlocklisted || c.conn.Hung()) {
		conn := c.conn
		c.conn = nil
		go conn.Close() // may hang; returns with the process at the latest
	}
}

func (c *controller) handle(r helper.Request, answer *helper.Response) (err error) {
	if volumeOf(r).LUN != "" {
		return c.handleLUN(r, answer)
	}
	if err := c.connect(r.Limit); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), r.Limit)
	defer cancel()
	switch {
	case r.Inspect != nil:
		answer.Image, err = c.inspect(ctx, *r.Inspect)
	case r.Check != nil:
		if answer.Checked, err = c.conn.Check(r.Check.Volume); err == nil {
			_ = c.conn.RememberMonitors() // each check repeats it, and no failover waits for one
		}
	case r.CutOff != nil:
		answer.CutOff, err = c.cutOff(ctx, *r.CutOff)
	case r.Costs != nil:
		answer.Cost, err = c.conn.Costs(*r.Costs)
	case r.OSDs != nil:
		answer.Up, err = c.conn.OSDsUp(*r.OSDs)
	case r.Health != nil:
		answer.Health, err = c.conn.Health(*r.Health)
	case r.NoOut != nil:
		err = c.conn.SetNoOut(*r.NoOut)
	case r.Survey != nil:
		answer.Survey, err = c.conn.Survey(*r.Survey)
	default:
		err = errors.New("the request is empty")
	}
	return err
}

func (c *controller) inspect(ctx context.Context, request helper.Inspect) (*storage.Image, error) {
	if request.AsNewClient {
		if err := c.conn.Barrier(ctx); err != nil {
			return nil, err
		}
	}
	return c.conn.Inspect(request.Volume)
}

func (c *controller) cutOff(ctx context.Context, order storage.CutOff) (*storage.CutOffDid, error) {
	img, err := c.conn.Open(order.Volume)
	if err != nil {
		return nil, err
	}
	did, err := takeover.RBD{Image: img}.CutOff(ctx, order)
	if err := errors.Join(err, img.Close()); err != nil {
		return nil, err
	}
	return &did, nil
}
