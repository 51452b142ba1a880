// Package ovs reads the bridges of Open vSwitch, and adds and removes keepone's own ports.
//
// Reads use the sockets of the daemons, because every node repeats them every few seconds. Changes are rare, and
// use ovs-vsctl, which knows the rules of the database and waits for ovs-vswitchd.
package ovs

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/program"
)

// timeout applies to each request and each run of ovs-vsctl. The daemons normally respond within milliseconds.
const timeout = 5 * time.Second

// runDir returns the directory with the daemons' sockets, as Open vSwitch's own programs find it.
func runDir() string { return cmp.Or(os.Getenv("OVS_RUNDIR"), "/var/run/openvswitch") }

func databaseSocket() string { return filepath.Join(runDir(), "db.sock") }

// Present reports whether Open vSwitch's database has a socket on this machine. The database may not respond.
func Present() bool {
	_, err := os.Stat(databaseSocket())
	return err == nil
}

// CheckControl returns an error if no port could be added now, because ovs-vsctl is missing or ovs-vswitchd does not
// respond.
func CheckControl(ctx context.Context) error {
	if _, err := exec.LookPath("ovs-vsctl"); err != nil {
		return errors.New("the program ovs-vsctl is missing")
	}
	text, err := os.ReadFile(filepath.Join(runDir(), "ovs-vswitchd.pid"))
	if err != nil {
		return fmt.Errorf("ovs-vswitchd is not running: %w", err)
	}
	socket := filepath.Join(runDir(), "ovs-vswitchd."+strings.TrimSpace(string(text))+".ctl")
	var version string
	if err := call(ctx, socket, "version", []any{}, &version); err != nil {
		return fmt.Errorf("ovs-vswitchd does not respond: %w", err)
	}
	return nil
}

// call sends one JSON-RPC 1.0 request (RFC 7047 §4), and decodes its result.
func call(ctx context.Context, socket, method string, params []any, result any) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	conn, err := (&net.Dialer{}).DialContext(ctx, "unix", socket)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	defer context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Unix(1, 0)) })()
	if err := json.NewEncoder(conn).Encode(map[string]any{"id": 0, "method": method, "params": params}); err != nil {
		return cmp.Or(ctx.Err(), err)
	}
	var response struct {
		Result json.RawMessage
		Error  any
	}
	if err := json.NewDecoder(conn).Decode(&response); err != nil {
		return cmp.Or(ctx.Err(), err)
	}
	if response.Error != nil {
		return fmt.Errorf("%s is refused: %v", method, response.Error)
	}
	return json.Unmarshal(response.Result, result)
}

// ownerKey is the key in external_ids that marks the ports of AddInternalPort.
const ownerKey = "keepone"

// AddInternalPort adds a port through which this machine can send and receive, and replaces any port of that name.
// With a VLAN it is an access port. Its network device is down at first.
func AddInternalPort(ctx context.Context, bridge, name string, vlan int) error {
	// ovs-ctl removes transient ports at boot if it runs with --delete-transient-ports.
	add := []string{"add-port", bridge, name, "external_ids:" + ownerKey + "=probe", "other_config:transient=true"}
	if vlan != 0 {
		add = append(add, "vlan_mode=access", "tag="+strconv.Itoa(vlan))
	}
	if err := vsctl(ctx, []string{"--if-exists", "del-port", name}, add, []string{"set", "Interface", name, "type=internal"}); err != nil {
		return fmt.Errorf("add port %s to %s: %w", name, bridge, err)
	}
	return nil
}

// RemovePorts removes ports from whichever bridge has them. It ignores ports that do not exist.
func RemovePorts(ctx context.Context, names ...string) error {
	if len(names) == 0 {
		return nil
	}
	var commands [][]string
	for _, name := range names {
		commands = append(commands, []string{"--if-exists", "del-port", name})
	}
	if err := vsctl(ctx, commands...); err != nil {
		return fmt.Errorf("remove ports %s: %w", strings.Join(names, ", "), err)
	}
	return nil
}

// vsctl runs commands as one transaction.
func vsctl(ctx context.Context, commands ...[]string) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	argv := []string{"ovs-vsctl"}
	for _, command := range commands {
		argv = append(append(argv, "--"), command...)
	}
	_, err := program.Run(ctx, argv...)
	return err
}
