package support

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/plugin"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/cluster/wire/format1"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status/doctor"
)

// This file is the part in keeponed, which serves the files of its node to the others.

// Register lets root on any node read the parts of all nodes. That needs neither a leader nor the newest State.
func Register(d *plugin.Daemon) {
	self := Node{Keepone: filepath.Join(d.Programs, "keepone"), RunDir: d.File.RunDir, Log: os.Stderr}
	self.TimeBMCs = func(ctx context.Context) string { return bmcTimesText(d.TimeBMCs(ctx)) }
	d.Peers.Handle(Method, func(ctx context.Context, _ core.NodeName, body json.RawMessage) (any, error) {
		var request Request
		if err := format1.Unmarshal(body, &request); err != nil {
			return nil, rpc.Refuse("read request: %v", err)
		}
		return self.Read(ctx, request.Part)
	})
	d.Local.Handle(Method, rpc.AccessChange, rpc.Typed(func(ctx context.Context, _ rpc.Caller, request Request, _ func(any) error) (any, error) {
		ctx, cancel := context.WithTimeout(ctx, CallTimeout)
		defer cancel()
		var text []byte
		err := d.Peers.Call(ctx, request.Node, Method, request, &text)
		return text, err
	}))
}

func bmcTimesText(all []doctor.BMCTimes) string {
	var text strings.Builder
	text.WriteString("Duration of the checks of each BMC from this node. A check reads the power state and the identity.\n")
	for _, bmc := range all {
		fmt.Fprintf(&text, "%s:", bmc.Machine)
		for _, took := range bmc.Took {
			fmt.Fprintf(&text, " %s", took.Round(time.Millisecond))
		}
		if bmc.Err != nil {
			fmt.Fprintf(&text, ", and the last one has failed: %v", bmc.Err)
		}
		text.WriteString("\n")
	}
	return text.String()
}
