package libvirt

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"
)

// Host runs shell scripts on a KVM host, as root or as OpenNebula's user.
type Host struct{ Run Exec }

// scriptEnd is the last line of a script's output. It shows that nothing was cut off.
const scriptEnd = "keepone-end"

// script runs a shell script, and returns the lines of its output. It returns within Limit.
func (h Host) script(ctx context.Context, text string) ([]string, error) {
	return h.scriptWithin(ctx, Limit, text)
}

func (h Host) scriptWithin(ctx context.Context, timeout time.Duration, text string) ([]string, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, fmt.Errorf("no response within %s", timeout))
	defer cancel()
	out, err := h.Run(ctx, "sh", "-c", "export LC_ALL=C PATH=\"$PATH:/usr/sbin:/sbin\"\n"+text+"\necho "+scriptEnd)
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	if err != nil {
		return nil, err
	}
	lines := strings.Split(string(out), "\n")
	end := slices.Index(lines, scriptEnd)
	if end < 0 {
		return nil, fmt.Errorf("the output is incomplete after %d bytes", len(out))
	}
	return lines[:end], nil
}

// Script runs a shell script on the host, and returns the lines of its output. The script may `exit` only to report a failure.
func (h Host) Script(ctx context.Context, text string) ([]string, error) { return h.script(ctx, text) }

// Addresses are IP addresses of a host.
type Addresses struct {
	Local   []netip.Addr // of all its interfaces
	Sources []netip.Addr // that it uses towards the given destinations
}

// Addresses returns the addresses of the host. A destination to which the host has no route adds no source.
func (h Host) Addresses(ctx context.Context, destinations []netip.Addr) (Addresses, error) {
	script := `all=$(ip -o address show scope global) || exit` + "\n" + `printf '%s\n' "$all"`
	for _, destination := range destinations {
		script += fmt.Sprintf("\nip -o route get %s 2>/dev/null", destination.WithZone(""))
	}
	lines, err := h.script(ctx, script)
	if err != nil {
		return Addresses{}, fmt.Errorf("list addresses: %w", err)
	}
	return parseAddresses(lines), nil
}

// parseAddresses reads the output of `ip -o address` and `ip -o route get`.
func parseAddresses(lines []string) Addresses {
	var found Addresses
	for _, line := range lines {
		words := strings.Fields(line)
		for i := 1; i < len(words); i++ {
			text, _, _ := strings.Cut(words[i], "/")
			address, err := netip.ParseAddr(text)
			if err != nil {
				continue
			}
			switch words[i-1] {
			case "inet", "inet6":
				found.Local = append(found.Local, address)
			case "src":
				found.Sources = append(found.Sources, address)
			}
		}
	}
	return found
}
