package main

import (
	"bytes"
	"compress/zlib"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// serveReports takes the message STATE_VM as monitord does, one on each connection, until the listener is closed.
func (c *cloud) serveReports(listener net.Listener) {
	for {
		conn, err := listener.Accept()
		if err != nil {
			return
		}
		_ = conn.SetDeadline(time.Now().Add(time.Second))
		message, err := io.ReadAll(io.LimitReader(conn, 1<<20))
		if err := errors.Join(err, conn.Close(), c.report(string(message))); err != nil {
			c.logf("report of a host: %v", err)
		}
	}
}

var reportedVM = regexp.MustCompile(`VM=\[ID=([0-9]+),(?:DEPLOY_ID="([^"]*)",)?STATE="(\w+)"\]`)

func (c *cloud) report(message string) error {
	var host int
	var at int64
	var packed string
	if _, err := fmt.Sscanf(message, "STATE_VM SUCCESS %d %d %s", &host, &at, &packed); err != nil {
		return err
	}
	zipped, err := base64.StdEncoding.DecodeString(packed)
	if err != nil {
		return err
	}
	reader, err := zlib.NewReader(bytes.NewReader(zipped))
	if err != nil {
		return err
	}
	payload, err := io.ReadAll(reader)
	if err != nil {
		return err
	}
	states, names := map[int]string{}, map[int]string{}
	for _, match := range reportedVM.FindAllStringSubmatch(string(payload), -1) {
		id, _ := strconv.Atoi(match[1]) // it has only digits
		names[id], states[id] = match[2], match[3]
	}
	missing := strings.Contains(string(payload), "SYNC_STATE=yes\nMISSING_STATE=UNKNOWN")
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, g := range c.vms {
		if len(g.Places) == 0 || g.here().Host != host {
			continue
		}
		if name, reported := names[g.ID]; reported { // up to version 6.10.3 oned stores it, whatever the state is
			g.Unnamed = name == ""
		}
		switch {
		case states[g.ID] == "RUNNING" && g.State == statePoweroff:
			c.setVM(g, lcmRunning)
		case g.LCM == lcmRunning && (states[g.ID] == "FAILURE" || (states[g.ID] == "" && missing)):
			g.Resched = false
			c.setVM(g, lcmUnknown)
		}
	}
	return nil
}
