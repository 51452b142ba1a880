package debian

import (
	"context"
	"fmt"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/base/program"
)

// This file finds what the node's apt needs besides its sources, so that the same sources work for a new container.

// settingsFile is where the container keeps the node's settings.
const settingsFile = "etc/apt/apt.conf.d/90keepone-node"

// connectionSettings returns the lines of the node's configuration about proxies and certificates.
func connectionSettings(ctx context.Context) ([]string, error) {
	out, err := program.Output(ctx, "apt-config", "dump", "--no-empty", "Acquire::http", "Acquire::https", "Acquire::ftp::Proxy")
	if err != nil {
		return nil, fmt.Errorf("read the settings of apt: %w", err)
	}
	return slices.Collect(strings.Lines(string(out))), nil
}

// worksInContainer reports whether a setting depends neither on a proxy on the node's loopback address, nor on a program of the node.
func worksInContainer(setting string) bool {
	key, quoted, _ := strings.Cut(strings.TrimSpace(setting), " ")
	if strings.Contains(strings.ToLower(strings.ReplaceAll(key, "-", "")), "proxyautodetect") {
		return false
	}
	proxy, err := url.Parse(strings.Trim(quoted, `";`))
	if err != nil {
		return true
	}
	address, _ := netip.ParseAddr(proxy.Hostname()) // a name is no loopback address
	return !address.IsLoopback() && proxy.Hostname() != "localhost"
}

// namedFile matches the keys and the lists of mirrors in sources, and the certificates in settings.
var namedFile = regexp.MustCompile(`(?i)(?:signed-by[:=]\s*|mirror\+file:(?://)?|(?:CaInfo|SslCert|SslKey) ")(/[^\s\]"]+)`)

// neededFiles returns the files below root that sources and settings need, by their paths on the node. With ownSources, those
// include the node's logins and the keys that it trusts.
func neededFiles(root, sourcesAndSettings string, ownSources bool) []string {
	patterns := []string{"/usr/local/share/ca-certificates/*.crt"} // for a proxy that inspects HTTPS, or a private mirror
	if ownSources {
		patterns = append(patterns, "/etc/apt/auth.conf", "/etc/apt/auth.conf.d/*.conf", "/etc/apt/trusted.gpg", "/etc/apt/trusted.gpg.d/*")
	}
	for _, match := range namedFile.FindAllStringSubmatch(sourcesAndSettings, -1) {
		patterns = append(patterns, strings.Split(match[1], ",")...)
	}
	var files []string
	for _, pattern := range patterns {
		matches, _ := filepath.Glob(filepath.Join(root, pattern)) // apt reports a file that is missing
		for _, path := range matches {
			info, err := os.Stat(path)
			// The container gets Debian's keys and certificates from its own packages.
			isOfPackage := strings.HasPrefix(filepath.Base(path), "debian-archive-") || strings.HasSuffix(path, "/etc/ssl/certs/ca-certificates.crt")
			if err == nil && info.Mode().IsRegular() && !isOfPackage {
				files = append(files, filepath.Join("/", strings.TrimPrefix(path, root)))
			}
		}
	}
	slices.Sort(files)
	return slices.Compact(files)
}
