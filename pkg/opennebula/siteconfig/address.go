package siteconfig

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
)

// This file checks the settings from which hosts learn the front-end's address.

const (
	resolveTimeout = 5 * time.Second
	// maxValue limits the length of a value of the container in a message.
	maxValue = 100
	// kernelHostName contains the name that oned uses without HOSTNAME.
	kernelHostName = "/proc/sys/kernel/hostname"
)

// ownAddress returns the address to write into a setting. It returns false unless the service has exactly one IPv4 address,
// because keepone does not know which of several the hosts reach, and OpenNebula's drivers split HOST:PATH at a colon.
func (s *Site) ownAddress() (netip.Addr, bool) {
	all := slices.DeleteFunc(slices.Clone(s.Service.Network.Addresses), func(p netip.Prefix) bool { return !p.Addr().Is4() })
	if len(all) != 1 {
		return netip.Addr{}, false
	}
	return all[0].Addr(), true
}

func (s *Site) isOwn(address netip.Addr) bool {
	return slices.ContainsFunc(s.Service.Network.Addresses, func(p netip.Prefix) bool { return p.Addr() == address.Unmap() })
}

// judgeAddress returns whether hosts reach the front-end on every node by a name or address. setting names the value and
// its file.
func (s *Site) judgeAddress(ctx context.Context, what, setting, value string) finding {
	setting = fmt.Sprintf("%s is %q", setting, core.Truncate(value, maxValue))
	if strings.Contains(value, "\r") {
		return bad(what, "%s: the file has Windows line endings, which OpenNebula reads as part of a value. Convert the file with `sed -i 's/\\r$//' FILE`", setting)
	}
	const advice = "Set it to the service's address"
	addresses, err := s.addressesOf(ctx, value)
	isOwn := slices.ContainsFunc(addresses, s.isOwn)
	if machine, ok := s.Spec.MachineOf(value); ok && !isOwn {
		return bad(what, "%s, which is the machine %s and not the front-end. %s", setting, machine, advice)
	}
	if err != nil {
		return bad(what, "%s, which %s can't resolve. %s, or make the name known to all hosts", setting, s.Node, advice)
	}
	for _, address := range addresses {
		if address.IsLoopback() || address.IsUnspecified() {
			return bad(what, "%s, by which a host reaches only itself. %s", setting, advice)
		}
		if machine, ok := s.Spec.MachineOf(address.Unmap().String()); ok {
			return bad(what, "%s, which resolves to the machine %s and not to the front-end. %s", setting, machine, advice)
		}
	}
	if !isOwn {
		return note(what, "%s, which is not an address of the service. That is correct only if it is forwarded to one", setting)
	}
	return fine(what, "%s, which moves with the service", setting)
}

func (s *Site) addressesOf(ctx context.Context, name string) ([]netip.Addr, error) {
	if address, err := netip.ParseAddr(name); err == nil {
		return []netip.Addr{address}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, resolveTimeout)
	defer cancel()
	return s.Resolve(ctx, name)
}

// checkHostName checks HOSTNAME, which the transfer drivers use for files on the front-end.
func (s *Site) checkHostName(ctx context.Context) []finding {
	const what = "hostname"
	conf, text, err := s.readConf(ctx, oned.OnedConf)
	if err != nil {
		return nil // checkDatabase reports it
	}
	if value := conf.Get("", "HOSTNAME"); value != "" {
		found := s.judgeAddress(ctx, what, "HOSTNAME in "+oned.OnedConf, value)
		return []finding{s.unlessPending(ctx, found, func(running oned.Endpoints) bool { return running.HostName != value })}
	}
	name, err := s.Files.Read(ctx, kernelHostName)
	if err != nil {
		return []finding{unchecked(what, err)}
	}
	name = strings.TrimSpace(name)
	found := s.judgeAddress(ctx, what, "HOSTNAME is not set in "+oned.OnedConf+", and the container's name", name)
	if found.severity == isFine {
		return []finding{found}
	}
	found = bad(what, "HOSTNAME is not set in %s, and the container's name %q does not resolve to the service's address on %s. "+
		"Hosts can't copy files from or to the front-end until it is set to that address", oned.OnedConf, core.Truncate(name, maxValue), s.Node)
	if address, ok := s.ownAddress(); ok {
		found = found.withFix(s.setConf(oned.OnedConf, text, conf, "", "HOSTNAME", address.String()))
	}
	return []finding{found}
}

// unlessPending turns the finding about a correct value of oned.conf into a note if oned still runs with another value.
func (s *Site) unlessPending(ctx context.Context, found finding, differs func(oned.Endpoints) bool) finding {
	if found.severity != isFine {
		return found
	}
	running, err := s.API.Endpoints(ctx)
	if err != nil || !differs(running) { // not every user may read the configuration
		return found
	}
	return note(found.what, "%s. oned uses this value after `systemctl restart opennebula` in the container", found.text)
}

// checkMonitorAddress checks where the monitoring agents of the hosts send their data.
func (s *Site) checkMonitorAddress(ctx context.Context) []finding {
	const what, setting = "monitor address", "MONITOR_ADDRESS in " + oned.MonitorConf
	conf, text, err := s.readConf(ctx, oned.MonitorConf)
	if err != nil {
		return []finding{unreadable(what, err)}
	}
	if listen, err := netip.ParseAddr(conf.Get("NETWORK", "ADDRESS")); err == nil && !listen.IsUnspecified() && !s.isOwn(listen) {
		return []finding{bad(what, `ADDRESS in %s is %q, where no host reaches the container. Set it to "0.0.0.0"`, oned.MonitorConf, listen)}
	}
	address, isUnique := s.ownAddress()
	switch value := conf.Get("NETWORK", "MONITOR_ADDRESS"); {
	case value == "":
		found := bad(what, "%s is not set, so the hosts can't report to the front-end. It must be the service's address", setting)
		if isUnique {
			found = found.withFix(s.setConf(oned.MonitorConf, text, conf, "NETWORK", "MONITOR_ADDRESS", address.String()))
		}
		return []finding{found}
	case value == "auto" && isUnique:
		// An agent takes the source address of the front-end's SSH connection.
		return []finding{fine(what, `%s is "auto", so the hosts report to %s, which moves with the service`, setting, address)}
	case value == "auto":
		return []finding{note(what, `%s is "auto", so each host reports to the address from which the front-end logs in. `+
			"Set it if the hosts can't reach every address of the service", setting)}
	default:
		return []finding{s.judgeAddress(ctx, what, setting, value)}
	}
}
