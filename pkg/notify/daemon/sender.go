// Package daemon is the part of package notify that runs in keeponed. It sends the messages while this
// node is the leader, calls heartbeat_url, and serves `keepone notify test`.
package daemon

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/plugin"
	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/notify"
)

// Register adds this feature to a daemon.
func Register(d *plugin.Daemon) {
	t := targets{
		Program: notify.ProgramIn(d.Programs), unseal: d.Keys.Unseal,
		test: func() notify.Message {
			return notify.Test(d.Requests.Cluster.State().Spec.Cluster, d.File.Name, time.Now())
		},
	}
	messages := notify.New(notify.Config{
		Cluster: member{d.Requests.Cluster, d.Leads}, View: d.View, Send: t.send, Log: d.Log, Call: t.callHeartbeat, Features: d.Views,
		Healthy: func(ctx context.Context) bool {
			state := d.Requests.Cluster.State()
			return notify.Healthy(state, d.View(state)) && d.VerifyQuorum(ctx) == nil
		},
	})
	t.sent = messages.Retry
	server{d.Requests, t}.handle()
	d.Own = append(d.Own, messages.AddOwn)
	recorder := &AlertRecorder{Cluster: d.Requests.Cluster, Leads: d.Leads, Facts: d.Requests.Facts, Features: d.Views, Log: d.Log}
	keeper := IncidentKeeper{Cluster: d.Requests.Cluster, Leads: d.Leads, Facts: d.Requests.Facts, Features: d.Views, Log: d.Log}
	d.WhenCurrent(messages.Run, recorder.Run, keeper.Run)
}

// member implements notify.Cluster.
type member struct {
	requests.Cluster
	leads func() bool
}

func (m member) Leads() bool { return m.leads() }

func (m member) Propose(ctx context.Context, command core.Command) (core.Outcome, error) {
	return m.Cluster.Propose(ctx, core.TruncateTexts(command))
}

// targets starts keepone-notify for each message. It implements tester.
type targets struct {
	notify.Program
	unseal func(string) (string, error)
	test   func() notify.Message
	sent   func(target string) // called after a test message
}

func (t targets) send(ctx context.Context, target core.NotifySpec, m notify.Message) error {
	url, err := t.unseal(target.URL)
	if err != nil {
		return fmt.Errorf("read its url: %w", err)
	}
	return t.Send(ctx, target.Name, notify.Order{URL: url, Title: m.Title, Text: m.Text, Severity: m.Severity, Event: m.Event})
}

// Test implements tester.
func (t targets) Test(ctx context.Context, target core.NotifySpec) error {
	err := t.send(ctx, target, t.test())
	if err == nil {
		t.sent(target.Name)
	}
	return err
}

// heartbeatClient keeps no connection open between two calls.
var heartbeatClient = &http.Client{Transport: &http.Transport{Proxy: http.ProxyFromEnvironment, DisableKeepAlives: true}}

// callHeartbeat calls heartbeat_url.
func (t targets) callHeartbeat(ctx context.Context, sealed string) error {
	url, err := t.unseal(sealed)
	if err != nil {
		return fmt.Errorf("read heartbeat_url: %w", err)
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return errors.New("heartbeat_url can't be read")
	}
	resp, err := heartbeatClient.Do(req)
	if err != nil {
		return errors.New(notify.ConnectionFailure(err))
	}
	defer func() { _ = resp.Body.Close() }()
	const enough = 64 << 10
	_, _ = io.Copy(io.Discard, io.LimitReader(resp.Body, enough))
	if resp.StatusCode >= http.StatusBadRequest {
		return fmt.Errorf("the server responded with %d %s", resp.StatusCode, http.StatusText(resp.StatusCode))
	}
	return nil
}
