package cephconf

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/atomicfile"
)

// This file remembers the addresses of Ceph's monitors, and adds them to Ceph's setting mon_host. A ceph.conf often names only
// one monitor. A client that starts after the loss of that monitor would find none, although the others have a quorum.

// MonitorsFile is the name of the file with the Monitors in the node's data directory.
const MonitorsFile = "monitors.json"

// resolveTimeout is the timeout for resolving the host names in mon_host. Ceph's library has none, and the name
// server may be lost together with a monitor.
const resolveTimeout = time.Second

// Monitors are the monitors that Ceph has reported.
type Monitors struct {
	// Setting is the mon_host that led to them. With another one, a client may mean another cluster.
	Setting string `json:"mon_host"`
	// Monitors has the addresses of each monitor as mon_host takes them, such as
	// [v2:10.0.0.1:3300,v1:10.0.0.1:6789].
	Monitors []string `json:"monitors"`
}

// LoadMonitors returns what Save has stored. A file that is missing or damaged has no monitors: Ceph reports
// them again.
func LoadMonitors(path string) Monitors {
	var known Monitors
	data, err := os.ReadFile(path)
	if err != nil || json.Unmarshal(data, &known) != nil {
		return Monitors{}
	}
	return known
}

// Save stores the monitors, unless the file has them already.
func (k Monitors) Save(path string) error {
	if is := LoadMonitors(path); is.Setting == k.Setting && slices.Equal(is.Monitors, k.Monitors) {
		return nil
	}
	text, err := json.Marshal(k)
	if err != nil {
		return err
	}
	return atomicfile.Write(path, append(text, '\n'), 0o644)
}

// Extend returns the mon_host of a client that has the setting: its own entries, and the known
// monitors that it lacks. Its own entries stay, because all known monitors may have been replaced. A
// setting that Ceph did not use for the known monitors is returned as it is.
func (k Monitors) Extend(ctx context.Context, setting string) string {
	hosts := MonHosts(setting)
	if len(k.Monitors) == 0 || len(hosts) == 0 || setting != k.Setting {
		return setting
	}
	entries := []string{setting}
	if slices.ContainsFunc(hosts, isName) { // Ceph takes no addresses with a protocol beside names
		// A resolved address has no port. The entry of a known monitor has the right one.
		known := MonHosts(strings.Join(k.Monitors, ","))
		hosts = slices.DeleteFunc(resolve(ctx, hosts), func(host string) bool { return slices.Contains(known, host) })
		entries = slices.Clone(hosts)
	}
	for _, monitor := range k.Monitors {
		// Ceph's library aborts the process if an address is there twice.
		at := MonHosts(monitor)
		if !slices.ContainsFunc(at, func(host string) bool { return slices.Contains(hosts, host) }) {
			entries, hosts = append(entries, monitor), append(hosts, at...)
		}
	}
	return strings.Join(entries, ",")
}

// Complete returns a setting for a new ceph.conf, with the addresses of the monitors that it lacks.
func (k Monitors) Complete(ctx context.Context, setting string) string {
	lacks, _ := k.lacks(ctx, setting)
	return strings.Join(append([]string{setting}, lacks...), ",")
}

// Problem returns why a program that starts could find no monitor by the setting of conf, although Ceph
// works, and what to do. It is empty if the loss of one monitor does not matter. It resolves host names.
func (k Monitors) Problem(ctx context.Context, setting, conf string) string {
	lacks, found := k.lacks(ctx, setting)
	if len(lacks) == 0 || found > 1 {
		return ""
	}
	when := ""
	if found == 1 {
		when = "without that one, "
	}
	var all []string
	for _, monitor := range k.Monitors {
		all = append(all, MonHosts(monitor)[:1]...)
	}
	return fmt.Sprintf("%s names %d of Ceph's %d monitors: %sprograms that start can't use Ceph. "+
		"keepone knows the others. For the other programs set mon_host = %s there",
		conf, found, len(k.Monitors), when, strings.Join(all, ","))
}

// lacks returns the addresses of the known monitors at which the setting would not find one, and the
// number of those that it would find. It resolves host names.
func (k Monitors) lacks(ctx context.Context, setting string) (lacks []string, found int) {
	hosts := resolve(ctx, MonHosts(setting))
	for _, monitor := range k.Monitors {
		at := MonHosts(monitor)
		if slices.ContainsFunc(at, func(host string) bool { return slices.Contains(hosts, host) }) {
			found++
		} else if len(at) > 0 {
			lacks = append(lacks, at[0])
		}
	}
	return lacks, found
}

// resolve returns the addresses of all hosts. It leaves out those without a response.
func resolve(ctx context.Context, hosts []string) []string {
	ctx, cancel := context.WithTimeout(ctx, resolveTimeout)
	defer cancel()
	found := make([][]string, len(hosts))
	var lookups sync.WaitGroup
	for i, host := range hosts {
		if !isName(host) {
			found[i] = []string{host}
			continue
		}
		lookups.Go(func() {
			addresses, _ := net.DefaultResolver.LookupNetIP(ctx, "ip", host) // none with an error
			for _, address := range addresses {
				found[i] = append(found[i], address.Unmap().String())
			}
		})
	}
	lookups.Wait()
	all := slices.Concat(found...)
	slices.Sort(all)
	return slices.Compact(all)
}

func isName(host string) bool {
	_, err := netip.ParseAddr(host)
	return err != nil
}

// MonHosts returns the host of each entry in a list as Ceph writes it, an IP address or a name:
// [v2:mon-a:3300/0,v1:mon-a:6789/0].
func MonHosts(list string) []string {
	var hosts []string
	for _, entry := range strings.FieldsFunc(list, func(r rune) bool { return strings.ContainsRune(", ;\t\r\n[]\"", r) }) {
		for _, version := range []string{"v1:", "v2:", "any:"} {
			entry = strings.TrimPrefix(entry, version)
		}
		entry, _, _ = strings.Cut(entry, "/")
		if isName(entry) {
			entry, _, _ = strings.Cut(entry, ":")
		}
		if entry != "" && !slices.Contains(hosts, entry) {
			hosts = append(hosts, entry)
		}
	}
	return hosts
}
