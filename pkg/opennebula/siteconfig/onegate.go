package siteconfig

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
)

const (
	gateConf        = "/etc/one/onegate-server.conf"
	gateUnit        = "opennebula-gate.service"
	gateDefaultPort = "5030"
	// proxyAddress is where VMs reach the transparent proxy on their host.
	proxyAddress = "169.254.16.9"

	whatEndpoint = "onegate endpoint"
	whatListen   = "onegate address"
)

// gateServer is the configuration of OneGate.
type gateServer struct {
	text string
	key  string     // of the listen address, for messages
	bind *yaml.Node // nil if it is not set
	port string
	// isUnconverted means that the file lacks what this version reads, as after an upgrade without onecfg.
	isUnconverted bool
}

func (s *Site) readGateServer(ctx context.Context) (gateServer, error) {
	version, err := s.API.Version(ctx)
	if err != nil {
		return gateServer{}, err
	}
	text, err := s.Files.Read(ctx, gateConf)
	if err != nil {
		return gateServer{}, err
	}
	root, err := parseYAML(gateConf, text)
	if err != nil {
		return gateServer{}, err
	}
	if hasServerSection(version) {
		port := scalar(lookUp(root, ":server", ":port"))
		return gateServer{text: text, key: ":bind under :server", bind: lookUp(root, ":server", ":bind"), port: port, isUnconverted: port == ""}, nil
	}
	return gateServer{text: text, key: ":host", bind: lookUp(root, ":host"), port: scalar(lookUp(root, ":port"))}, nil
}

// hasServerSection reports whether OneGate reads its address from the section :server. It does since 7.3, the beta of 7.4.
func hasServerSection(version string) bool {
	var major, minor int
	_, _ = fmt.Sscanf(version, "%d.%d", &major, &minor) // oned always reports numbers
	return slices.Compare([]int{major, minor}, []int{7, 3}) >= 0
}

// checkOneGate checks that VMs reach OneGate, if it is in use.
func (s *Site) checkOneGate(ctx context.Context) []finding {
	units, err := s.readUnits(ctx, gateUnit)
	if err != nil {
		return nil // checkUnits reports it
	}
	if len(units) == 0 || (!units[0].runs() && !units[0].isEnabled()) {
		return []finding{fine("onegate", "it is not in use")}
	}
	conf, text, err := s.readConf(ctx, oned.OnedConf)
	if err != nil {
		return nil // checkDatabase reports it
	}
	server, err := s.readGateServer(ctx)
	if err != nil {
		return []finding{unreadable("onegate", err)}
	}
	if server.isUnconverted {
		return []finding{bad(whatListen, "%s has no :port under :server, so OneGate listens on port 4567, where no VM expects it. "+
			"After an upgrade of OpenNebula, run `onecfg upgrade` in the container. Otherwise set :bind and :port there", gateConf)}
	}
	server.port = cmp.Or(server.port, gateDefaultPort)
	endpoint, isDirect := s.checkEndpoint(ctx, conf, text, server.port)
	return []finding{endpoint, s.checkGateAddress(server, isDirect)}
}

// checkEndpoint checks the URL that VMs get. isDirect is true if VMs or their hosts connect to OneGate's own port on the
// service's address, or will after the fix.
func (s *Site) checkEndpoint(ctx context.Context, conf *oned.Conf, text, port string) (found finding, isDirect bool) {
	const setting = "ONEGATE_ENDPOINT in " + oned.OnedConf
	value := conf.Get("", "ONEGATE_ENDPOINT")
	if value == "" {
		found = bad(whatEndpoint, "%s is not set, so OpenNebula refuses VMs with TOKEN = YES", setting)
		address, isUnique := s.ownAddress()
		target, _, err := s.proxyTarget(ctx, port)
		if err != nil {
			found.text += fmt.Sprintf(". The right value depends on a file that can't be read: %v", err)
			return found, false
		}
		if target != "" {
			found.text += fmt.Sprintf(". For the proxy on the hosts, set it to \"http://%s:%s\"", proxyAddress, port)
			return found, false
		}
		if !isUnique {
			found.text += fmt.Sprintf(". Set it to \"http://ADDRESS:%s\", with the address of the service that VMs reach", port)
			return found, false
		}
		endpoint := "http://" + net.JoinHostPort(address.String(), port)
		return found.withFix(s.setConf(oned.OnedConf, text, conf, "", "ONEGATE_ENDPOINT", endpoint)), true
	}
	if strings.Contains(value, "\r") {
		return s.judgeAddress(ctx, whatEndpoint, setting, value), false
	}
	parsed, err := url.Parse(value)
	if err != nil || parsed.Hostname() == "" {
		return bad(whatEndpoint, "%s is %q, which is not a URL such as http://ADDRESS:%s", setting, core.Truncate(value, maxValue), port), false
	}
	host, hostPort := parsed.Hostname(), parsed.Port()
	hostSetting := "the host of " + setting
	if host == proxyAddress {
		if host, hostPort, err = s.proxyTarget(ctx, hostPort); err != nil {
			return unchecked(whatEndpoint, err), false
		}
		hostSetting = "VMs reach OneGate through a proxy on their host, and its :remote_addr in " + networkConf
	}
	if host == "" {
		return note(whatEndpoint, "%s names the proxy on the hosts, but %s has no :tproxy for its port. The proxy must forward to the service's address",
			setting, networkConf), false
	}
	found = s.judgeAddress(ctx, whatEndpoint, hostSetting, host)
	isDirect = found.severity == isFine && parsed.Scheme == "http" && hostPort == port
	return s.unlessPending(ctx, found, func(running oned.Endpoints) bool { return running.OneGate != value }), isDirect
}

// proxyTarget returns where the transparent proxy of the hosts forwards a port, or "" if that is not configured.
func (s *Site) proxyTarget(ctx context.Context, servicePort string) (host, port string, err error) {
	text, err := s.Files.Read(ctx, networkConf)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", "", err
	}
	root, err := parseYAML(networkConf, text)
	proxies := lookUp(root, ":tproxy")
	if proxies == nil {
		return "", "", err
	}
	for _, proxy := range proxies.Content {
		if scalar(lookUp(proxy, ":service_port")) == servicePort {
			return scalar(lookUp(proxy, ":remote_addr")), scalar(lookUp(proxy, ":remote_port")), nil
		}
	}
	return "", "", nil
}

// checkGateAddress checks where OneGate listens. Loopback is the default, but it is also correct behind a reverse proxy in
// the container. OneGate is therefore opened to the network only if the endpoint leads directly to it.
func (s *Site) checkGateAddress(server gateServer, isDirect bool) finding {
	const everywhere = "0.0.0.0"
	value := scalar(server.bind)
	if value == "" {
		return note(whatListen, "%s is not set in %s, so OneGate may listen on loopback only. Set it to %s", server.key, gateConf, everywhere)
	}
	setting := fmt.Sprintf("%s in %s is %q", server.key, gateConf, core.Truncate(value, maxValue))
	address, err := netip.ParseAddr(value)
	isLoopback := value == "localhost" || address.IsLoopback()
	switch {
	case address.IsUnspecified() || s.isOwn(address):
		return fine(whatListen, "%s", setting)
	case !isLoopback && err != nil:
		return note(whatListen, "%s, which the container must resolve to the service's address", setting)
	case !isLoopback:
		return bad(whatListen, "%s, which is not an address of the service. Set it to %s", setting, everywhere)
	case !isDirect:
		return note(whatListen, "%s, so VMs reach OneGate only through a proxy in the container. Without one, set it to %s", setting, everywhere)
	}
	return bad(whatListen, "%s, so no VM reaches OneGate. It must be %s", setting, everywhere).withFix(func(ctx context.Context) (string, error) {
		changed, err := replaceScalar(server.text, server.bind, everywhere)
		if err != nil {
			return "", fmt.Errorf("change %s: %w", gateConf, err)
		}
		if err := s.Files.Edit(ctx, gateConf, server.text, changed); err != nil {
			return "", err
		}
		return fmt.Sprintf("Set %s to %s in %s. It takes effect after `systemctl restart opennebula-gate` in the container.", server.key, everywhere, gateConf), nil
	})
}
