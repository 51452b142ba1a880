package adopt

import (
	"context"
	"encoding/xml"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/xmlrpc"
)

const (
	// apiTimeout applies to one call of OpenNebula's API.
	apiTimeout = 30 * time.Second
	// maxAnswer is the largest response that is read. It exceeds the list of all VMs of a large site.
	maxAnswer = 256 << 20
	onedPort  = "2633"
)

// Answers lists OpenNebula's objects by pool, each as "ID NAME".
type Answers struct {
	Version string
	Pools   map[string][]string
	Guests  map[int]VMLocation // by ID: the VMs that are bound to their host; nil in a record of an older version
}

// pools lists the calls that list objects, with their arguments after the session: all users, no limits, and for
// VMs every state but DONE.
var pools = []struct {
	name, method string
	arguments    int
}{
	{"hosts", "one.hostpool.info", 0},
	{"VMs", "one.vmpool.info", 4},
	{"users", "one.userpool.info", 0},
	{"images", "one.imagepool.info", 3},
}

// allObjects are the arguments of a pool's call: everything that the user sees, from the first to
// the last, and any state.
var allObjects = []int{-2, -1, -1, -1}

// dialer connects to oned's port.
type dialer func(ctx context.Context) (net.Conn, error)

// ask queries oned for its version and its objects.
func ask(ctx context.Context, dial dialer, session string) (Answers, error) {
	a := Answers{Pools: map[string][]string{}}
	var err error
	if a.Version, err = call(ctx, dial, "one.system.version", session, nil); err != nil {
		return a, err
	}
	for _, pool := range pools {
		text, err := call(ctx, dial, pool.method, session, allObjects[:pool.arguments])
		if err != nil {
			return a, err
		}
		if a.Pools[pool.name], err = parsePool(text); err == nil && pool.name == "VMs" {
			a.Guests, err = parseVMs(text)
		}
		if err != nil {
			return a, fmt.Errorf("%s: %w", pool.method, err)
		}
	}
	return a, nil
}

// Missing returns the objects that a later listing lacks.
func (a Answers) Missing(later Answers) []string {
	var missing []string
	for _, pool := range pools {
		for _, object := range a.Pools[pool.name] {
			if !slices.Contains(later.Pools[pool.name], object) {
				missing = append(missing, pool.name+" "+object)
			}
		}
	}
	return missing
}

func (a Answers) String() string {
	var parts []string
	for _, pool := range pools {
		parts = append(parts, fmt.Sprintf("%d %s", len(a.Pools[pool.name]), pool.name))
	}
	return strings.Join(parts, ", ")
}

// parsePool returns ID and name of the objects in a pool: <X_POOL><X><ID/><NAME/>…</X>…</X_POOL>.
func parsePool(text string) ([]string, error) {
	var pool struct {
		Objects []struct {
			ID   string `xml:"ID"`
			Name string `xml:"NAME"`
		} `xml:",any"`
	}
	if err := xml.Unmarshal([]byte(text), &pool); err != nil {
		return nil, fmt.Errorf("response is not a list of objects: %w", err)
	}
	var list []string
	for _, o := range pool.Objects {
		if o.ID != "" { // hosts and images; user pools also have quotas
			list = append(list, o.ID+" "+o.Name)
		}
	}
	return list, nil
}

func call(ctx context.Context, dial dialer, method, session string, numbers []int) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, apiTimeout)
	defer cancel()
	arguments := []xmlrpc.Argument{xmlrpc.String(session)}
	for _, n := range numbers {
		arguments = append(arguments, xmlrpc.Int(n))
	}
	connect := func(ctx context.Context, _, _ string) (net.Conn, error) { return dial(ctx) }
	endpoint := xmlrpc.Endpoint{Dial: connect, URL: "http://localhost/RPC2", MaxResponse: maxAnswer}
	body, err := endpoint.Post(ctx, xmlrpc.Encode(method, arguments...))
	if err != nil {
		return "", fmt.Errorf("%s: %w", method, err)
	}
	answer, err := xmlrpc.Parse(body)
	if err != nil {
		return "", fmt.Errorf("%s: %w", method, err)
	}
	return answer.Text(), nil
}

// direct connects to a front-end over the network.
func direct(address string) dialer {
	return func(ctx context.Context) (net.Conn, error) {
		var d net.Dialer
		return d.DialContext(ctx, "tcp", net.JoinHostPort(address, onedPort))
	}
}
