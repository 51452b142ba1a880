package doctor

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/storage/cephconf"
)

// resolveTimeout is well below the timeout of the node that waits for the findings.
const resolveTimeout = 3 * time.Second

// unresolved stands in place of the addresses of a host name that has none.
const unresolved = "nothing"

// resolveHosts resolves each host name that this node uses: those of the BMCs, and those in Ceph's
// setting mon_host.
func resolveHosts(ctx context.Context, nodes []core.NodeSpec, monHost string) map[string]string {
	ctx, cancel := context.WithTimeout(ctx, resolveTimeout)
	defer cancel()
	hosts := slices.Concat(bmcHosts(nodes), hostNames(monHost))
	found := map[string]string{}
	var mu sync.Mutex
	var lookups sync.WaitGroup
	slices.Sort(hosts)
	for _, host := range slices.Compact(hosts) {
		lookups.Go(func() {
			addresses := resolve(ctx, host)
			mu.Lock()
			defer mu.Unlock()
			found[host] = addresses
		})
	}
	lookups.Wait()
	return found
}

// resolve returns all addresses of a host in order, or "nothing" with the error.
func resolve(ctx context.Context, host string) string {
	addresses, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	var failed *net.DNSError
	switch {
	case errors.As(err, &failed) && failed.IsNotFound:
		return unresolved
	case err != nil:
		return unresolved + " (" + err.Error() + ")"
	}
	var list []string
	for _, address := range addresses {
		list = append(list, address.Unmap().String())
	}
	slices.Sort(list)
	return strings.Join(slices.Compact(list), ", ")
}

// isResolved reports whether a result of resolve lists addresses.
func isResolved(result string) bool {
	first, _, _ := strings.Cut(result, ",")
	_, err := netip.ParseAddr(first)
	return err == nil
}

func bmcHosts(nodes []core.NodeSpec) []string {
	var hosts []string
	for _, node := range nodes {
		if node.BMC != nil {
			hosts = append(hosts, hostNames(node.BMC.Address)...)
		}
	}
	return hosts
}

// hostNames returns the host names in the address of a BMC, or in a mon_host of Ceph's. It leaves out
// IP addresses.
func hostNames(list string) []string {
	return slices.DeleteFunc(cephconf.MonHosts(list), func(host string) bool {
		_, err := netip.ParseAddr(host)
		return err == nil
	})
}

// monitorsProblem returns why programs that use a ceph.conf could lose Ceph with one monitor, empty if
// they would not. known is the file with the monitors that Ceph has reported. It returns nil if there
// is none.
func monitorsProblem(ctx context.Context, cephConf, monHost, known string) *string {
	monitors := cephconf.LoadMonitors(known)
	if monHost == "" || len(monitors.Monitors) == 0 { // the storage checks report an error
		return nil
	}
	problem := monitors.Problem(ctx, monHost, cephConf)
	return &problem
}
