package oned

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"
)

// RunInFrontEnd runs a command in the front-end, and returns its exit code and output.
type RunInFrontEnd func(ctx context.Context, argv []string) (code int, output string, err error)

// OnedSettings contains the values of oned.conf that keepone needs before oned responds.
type OnedSettings struct {
	Database Database
	Listens  netip.AddrPort // its address or its port is zero if the file does not set it
}

// ReadSettings reads oned.conf. found is false if the front-end has no such file.
func ReadSettings(ctx context.Context, run RunInFrontEnd) (s OnedSettings, found bool, err error) {
	// Without its comments, the file is far below the limit for the output of a command.
	code, text, err := run(ctx, []string{"sh", "-c", `[ ! -e "$0" ] || exec sed '/^[[:space:]]*#/d' "$0"`, OnedConf})
	if err == nil && code != 0 {
		err = fmt.Errorf("exit code %d", code) // the output may contain the password
	}
	if err != nil {
		return s, false, fmt.Errorf("read %s: %w", OnedConf, err)
	}
	conf, err := ParseConf(text)
	if err != nil {
		return s, false, fmt.Errorf("read %s: %w", OnedConf, err)
	}
	s.Database = Database{Backend: strings.ToLower(conf.Get("DB", "BACKEND")), Server: strings.TrimSpace(conf.Get("DB", "SERVER"))}
	address, _ := netip.ParseAddr(strings.TrimSpace(conf.Get("", "LISTEN_ADDRESS")))
	port, _ := strconv.ParseUint(strings.TrimSpace(conf.Get("", "PORT")), 10, 16)
	s.Listens = netip.AddrPortFrom(address, uint16(port))
	return s, text != "", nil
}

// IsOutside reports whether the database is on another machine than the front-end, which has the addresses own. A name that
// the front-end can't resolve counts as another machine.
func (d Database) IsOutside(ctx context.Context, run RunInFrontEnd, own []netip.Prefix) bool {
	if !d.IsServer() || d.IsLocal() {
		return false
	}
	isForeign := func(text string) bool {
		address, err := netip.ParseAddr(text)
		isOwn := slices.ContainsFunc(own, func(prefix netip.Prefix) bool { return prefix.Addr() == address })
		return err != nil || !(isOwn || address.IsLoopback())
	}
	if _, err := netip.ParseAddr(d.Server); err == nil {
		return isForeign(d.Server)
	}
	code, lines, err := run(ctx, []string{"getent", "ahosts", "--", d.Server})
	if err != nil || code != 0 || lines == "" {
		return true
	}
	for line := range strings.Lines(lines) {
		if address, _, _ := strings.Cut(line, " "); isForeign(address) {
			return true
		}
	}
	return false
}
