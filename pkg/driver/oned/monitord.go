package oned

import (
	"bytes"
	"compress/zlib"
	"context"
	"encoding/base64"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// monitord takes the reports of hosts. keepone sends it those that a lost host can't send. Plain messages
// are accepted also if monitord.conf has a key.

// MonitorConf is the path of monitord's configuration in the front-end.
const MonitorConf = "/etc/one/monitord.conf"

const (
	defaultMonitorPort = 4124
	reportTimeout      = 5 * time.Second
)

// ReportLost makes OpenNebula set the VMs of a host from RUNNING to UNKNOWN, except for those in others. monitord
// does not respond, and the state changes some milliseconds later.
func (c *Client) ReportLost(ctx context.Context, host int, others []int) error {
	var text strings.Builder
	for _, vm := range others {
		// Up to version 6.10.3 oned stores the DEPLOY_ID of each reported VM, also a missing one. Without that
		// name a later shutdown of the VM counts as done while the VM keeps running.
		details, err := c.Details(ctx, vm)
		if err != nil {
			return fmt.Errorf("report host %d to monitord: read VM %d: %w", host, vm, err)
		}
		// oned ignores a state that it does not know, and does not count the VM as missing.
		line, err := stateLine(vm, details.DeployID, "UNCHANGED")
		if err != nil {
			return err
		}
		text.WriteString(line)
	}
	text.WriteString("SYNC_STATE=yes\nMISSING_STATE=UNKNOWN\n")
	return c.report(ctx, host, text.String())
}

// ReportDown makes OpenNebula set some VMs of a host from RUNNING to UNKNOWN. vms contains the name of each in libvirt, which
// oned stores.
func (c *Client) ReportDown(ctx context.Context, host int, vms map[int]string) error {
	var text strings.Builder
	for _, vm := range slices.Sorted(maps.Keys(vms)) {
		line, err := stateLine(vm, vms[vm], "FAILURE")
		if err != nil {
			return err
		}
		text.WriteString(line)
	}
	return c.report(ctx, host, text.String())
}

// ReportRunning makes OpenNebula set a VM from POWEROFF to RUNNING. From version 7.2 on it ignores that for 30
// seconds after the VM has stopped. oned stores deployID as the VM's name in libvirt.
func (c *Client) ReportRunning(ctx context.Context, host, vm int, deployID string) error {
	line, err := stateLine(vm, deployID, "RUNNING")
	if err != nil {
		return err
	}
	return c.report(ctx, host, line)
}

// stateLine returns the entry for one VM in a report.
func stateLine(vm int, deployID, state string) (string, error) {
	if strings.ContainsAny(deployID, "\"\\\n") {
		return "", fmt.Errorf("report VM %d to monitord: %q is not a valid name in libvirt", vm, deployID)
	}
	return fmt.Sprintf("VM=[ID=%d,DEPLOY_ID=\"%s\",STATE=\"%s\"]\n", vm, deployID, state), nil
}

// report sends a message twice. With the present time it makes monitord drop older messages of the host
// that arrive late. With time 0 it passes also if the clock of the host was ahead.
func (c *Client) report(ctx context.Context, host int, payload string) error {
	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	for _, at := range []int64{time.Now().Unix(), 0} {
		conn, err := c.dial(ctx, "tcp", c.monitord)
		if err == nil {
			_ = conn.SetDeadline(time.Now().Add(reportTimeout)) // without it the write still ends when the container does
			_, err = conn.Write(stateMessage(host, at, payload))
			_ = conn.Close()
		}
		if err != nil {
			return fmt.Errorf("send to OpenNebula's monitord at %s: %w", c.monitord, err)
		}
	}
	return nil
}

func stateMessage(host int, at int64, payload string) []byte {
	var packed bytes.Buffer
	w := zlib.NewWriter(&packed)
	_, _ = w.Write([]byte(payload)) // a bytes.Buffer returns no error
	_ = w.Close()
	return fmt.Appendf(nil, "STATE_VM SUCCESS %d %d %s", host, at, base64.StdEncoding.EncodeToString(packed.Bytes()))
}

var (
	confComment = regexp.MustCompile(`#.*`)
	monitorPort = regexp.MustCompile(`(?is)(?:^|\s)NETWORK\s*=\s*\[(?:[^\]]*[\s,])?PORT\s*=\s*"?([0-9]{1,5})`)
)

// MonitorPort returns the port in the content of monitord.conf, or 0 if it has none.
func MonitorPort(conf string) int {
	match := monitorPort.FindStringSubmatch(confComment.ReplaceAllString(conf, ""))
	if match == nil {
		return 0
	}
	port, _ := strconv.Atoi(match[1]) // it has only digits
	return port
}
