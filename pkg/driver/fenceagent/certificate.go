package fenceagent

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/asn1"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/keepone-ha/keepone/pkg/base/program"
	"github.com/keepone-ha/keepone/pkg/core"
)

// No CA vouches for a device with the option ssl_insecure. So its first certificate is pinned, and its login is sent to
// no other one.

// ErrCertificate is returned for a device whose certificate is not the pinned one.
var ErrCertificate = errors.New("its certificate has changed, so the login was not sent. " +
	"If you have replaced the certificate, run `keepone fence accept-certificate`")

// Certificate identifies a certificate.
type Certificate struct {
	Fingerprint string // SHA-256 of the whole certificate, in hexadecimal
	PublicKey   string // SHA-256 of its public key, in base64. libcurl can pin only this
}

// parseCertificate identifies a certificate in DER. It also reads those that crypto/x509 refuses.
func parseCertificate(der []byte) (Certificate, error) {
	var certificate struct {
		Signed struct {
			Version                                                 int `asn1:"optional,explicit,tag:0"`
			Serial, Algorithm, Issuer, Validity, Subject, PublicKey asn1.RawValue
		}
	}
	if _, err := asn1.Unmarshal(der, &certificate); err != nil {
		return Certificate{}, fmt.Errorf("read the certificate: %w", err)
	}
	whole, key := sha256.Sum256(der), sha256.Sum256(certificate.Signed.PublicKey.FullBytes)
	return Certificate{Fingerprint: hex.EncodeToString(whole[:]), PublicKey: base64.StdEncoding.EncodeToString(key[:])}, nil
}

// PinName returns the name under which the certificate of a device is pinned, or "" if it needs no pin. Machines that
// share a device share its pin.
func PinName(d core.FenceDevice) string {
	options := core.AgentOptions(d.Options)
	host, port := options.Address()
	if host == "" || !options.HasFlag("ssl_insecure") {
		return ""
	}
	if port != "" {
		host = net.JoinHostPort(host, port)
	}
	return d.Agent + " " + strings.ToLower(host)
}

// pin returns the pinned certificate, and pins the device's if there is none yet. It returns false for a device that
// needs no pin, and for one that has never shown a certificate.
func (a *Agent) pin(ctx context.Context) (Certificate, bool) {
	name := PinName(a.spec)
	if name == "" {
		return Certificate{}, false
	}
	if pinned, has := a.pins.Get(name); has {
		return pinned, true
	}
	seen, err := a.fetchCertificate(ctx)
	if err != nil { // the agent reports why the device is unreachable. If it reaches it, Warnings reports the missing pin
		return Certificate{}, false
	}
	return a.pins.Observe(name, seen), true
}

// verify returns ErrCertificate unless a certificate that the device has shown is the pinned one, or the first.
func (a *Agent) verify(seen Certificate) error {
	if a.pins.Observe(PinName(a.spec), seen) != seen {
		return ErrCertificate
	}
	return nil
}

// tlsAddress returns the host and the port to which the agent connects.
func (a *Agent) tlsAddress(ctx context.Context) (string, error) {
	const https = "443"
	host, port := core.AgentOptions(a.spec.Options).Address()
	if port != "" {
		return net.JoinHostPort(host, port), nil
	}
	if _, err := a.checked(ctx); err != nil {
		return "", err
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	port = a.metadata.defaults().Get("ipport")
	if port == "80" || port == "23" { // the agent uses these only without TLS
		port = https
	}
	return net.JoinHostPort(host, cmp.Or(port, https)), nil
}

// otherCertificate is the exit code of a program with pinScript that has met another certificate. No agent uses it.
const otherCertificate = 90

// pinArguments are those of the function pin in pinScript.
func (c Certificate) pinArguments() []string {
	return []string{strconv.Itoa(otherCertificate), c.Fingerprint, c.PublicKey}
}

// agentsWithOwnProcess leave TLS to gnutls-cli, which pinScript does not reach.
var agentsWithOwnProcess = []string{"fence_ilo", "fence_ilo2"}

// pinnedCommand returns the command line that runs the agent with a pin. An agent that can't be given one is preceded
// by a check of the certificate.
func (a *Agent) pinnedCommand(ctx context.Context, program string, pinned Certificate) ([]string, error) {
	interpreter, err := interpreterOf(program)
	if err == nil && !slices.Contains(agentsWithOwnProcess, a.spec.Agent) {
		return slices.Concat(interpreter, []string{"-c", pinScript + agentScript, program}, pinned.pinArguments()), nil
	}
	seen, err := a.fetchCertificate(ctx)
	if err != nil {
		return nil, fmt.Errorf("check its certificate: %w", err)
	}
	return []string{program}, a.verify(seen)
}

// afterPinnedRun records what a program with a pin has met. It returns ErrCertificate if that was another certificate,
// and otherwise the program's error.
func (a *Agent) afterPinnedRun(ctx context.Context, pinned Certificate, err error) error {
	failed, hasFailed := errors.AsType[*program.Error](err)
	switch {
	case err == nil, hasFailed && failed.Code == offCode:
		a.pins.Observe(PinName(a.spec), pinned)
	case hasFailed && failed.Code == otherCertificate:
		if seen, err := a.fetchCertificate(ctx); err == nil { // an operator needs it to accept it
			a.pins.Observe(PinName(a.spec), seen)
		}
		return ErrCertificate
	}
	return err
}

// pinWarnings returns a warning if the agent works, and yet keepone has found no certificate to pin.
func (a *Agent) pinWarnings() []core.DeviceWarning {
	name := PinName(a.spec)
	a.mu.Lock()
	works := len(a.readings) > 0
	a.mu.Unlock()
	if _, isPinned := a.pins.Get(name); name == "" || isPinned || !works {
		return nil
	}
	return []core.DeviceWarning{{
		Text: fmt.Sprintf("keepone can't read the certificate of its %s, so the login goes to whatever responds at that address", a.spec.Agent),
		Next: "set the option ipport to the port on which the device speaks TLS, or update its firmware",
	}}
}
