package fenceagent

import (
	"bytes"
	"crypto/ed25519"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log"
	"math/big"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

// device is a Redfish service and a vCenter, whose certificate can be replaced.
type device struct {
	t           *testing.T
	options     map[string]string
	certificate atomic.Pointer[tls.Certificate]
	requests    atomic.Int32
}

func (d *device) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	d.requests.Add(1)
	switch {
	case strings.HasSuffix(r.URL.Path, "/session"):
		fmt.Fprint(w, `{"value":"token"}`)
	case strings.Contains(r.URL.Path, "vcenter"):
		fmt.Fprint(w, `{"value":[{"vm":"vm-1","name":"n2","power_state":"POWERED_ON"}]}`)
	default:
		fmt.Fprint(w, `{"UUID":"AB-CD","PowerState":"On"}`)
	}
}

// replaceCertificate gives the device a new key. Go can't use a certificate with a negative serial number.
func (d *device) replaceCertificate(hasNegativeSerial bool) {
	public, private, _ := ed25519.GenerateKey(nil)
	template := &x509.Certificate{SerialNumber: big.NewInt(0x7a7b7c7d)}
	der, err := x509.CreateCertificate(nil, template, template, public, private)
	if err != nil {
		d.t.Fatal(err)
	}
	if hasNegativeSerial {
		der = bytes.Replace(der, []byte{0x7a, 0x7b, 0x7c, 0x7d}, []byte{0x8a, 0x7b, 0x7c, 0x7d}, 1)
	}
	d.certificate.Store(&tls.Certificate{Certificate: [][]byte{der}, PrivateKey: private})
	d.requests.Store(0)
}

func newDevice(t *testing.T, hasNegativeSerial bool) *device {
	d := &device{t: t}
	d.replaceCertificate(hasNegativeSerial)
	server := httptest.NewUnstartedServer(d)
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.Listener = tls.NewListener(server.Listener, &tls.Config{
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return d.certificate.Load(), nil },
	})
	server.Start()
	t.Cleanup(server.Close)
	ip, port, _ := net.SplitHostPort(server.Listener.Addr().String())
	d.options = map[string]string{"ip": ip, "ipport": port, "username": "keepone", "password": "secret", "ssl_insecure": "1"}
	return d
}

// installScriptAgent installs fence_script, which is no Python program.
func installScriptAgent(t *testing.T, d *device) {
	metadata := `<resource-agent><actions><action name="on"/><action name="off"/><action name="status"/><action name="reboot"/></actions><parameters>`
	for name := range d.options {
		metadata += `<parameter name="` + name + `"/>`
	}
	dir := t.TempDir()
	text := "#!/bin/sh\nif [ \"$2\" = metadata ]; then echo '" + metadata + "</parameters></resource-agent>'; else echo Status: ON; fi\n"
	if err := os.WriteFile(filepath.Join(dir, "fence_script"), []byte(text), 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
}

func TestLoginGoesOnlyToThePinnedCertificate(t *testing.T) {
	readIdentity := func(a *Agent) error { _, err := a.Identity(t.Context()); return err }
	readPower := func(a *Agent) error { _, err := a.IsOn(t.Context()); return err }
	for name, c := range map[string]struct {
		agent string
		isOdd bool // the certificates have a negative serial number
		use   func(*Agent) error
	}{
		"UUID":                        {"fence_redfish", false, readIdentity},
		"UUID, an odd certificate":    {"fence_redfish", true, readIdentity},
		"agent with requests":         {"fence_redfish", false, readPower},
		"agent with libcurl":          {"fence_vmware_rest", false, readPower},
		"agent that is not in Python": {"fence_script", false, readPower},
	} {
		t.Run(name, func(t *testing.T) {
			needAgents(t)
			d := newDevice(t, c.isOdd)
			if c.agent == "fence_redfish" {
				d.options["systems_uri"] = "/system"
			} else {
				d.options["plug"] = "n2"
			}
			installScriptAgent(t, d)
			spec, dir := core.FenceDevice{Agent: c.agent, Options: d.options, Limit: 2 * time.Minute}, t.TempDir()
			first := &Pins{}
			if err := errors.Join(c.use(New(spec, open, first)), first.Save(dir)); err != nil {
				t.Fatal(err)
			}

			d.replaceCertificate(c.isOdd)
			pins := &Pins{}
			if err := pins.Load(dir); err != nil {
				t.Fatal(err)
			}
			a := New(spec, open, pins)
			if err := c.use(a); !errors.Is(err, ErrCertificate) || d.requests.Load() > 0 {
				t.Fatalf("%d requests to another certificate: %v", d.requests.Load(), err)
			}

			refused := pins.Refused()[PinName(spec)]
			pins.Update(func(pinned map[string]Certificate) { pinned[PinName(spec)] = refused })
			if err := c.use(a); err != nil || len(pins.Refused()) > 0 || len(a.pinWarnings()) > 0 {
				t.Errorf("after it was accepted: %v", err)
			}
		})
	}
}

func TestDeviceWithoutACertificateGetsAWarning(t *testing.T) {
	d := newDevice(t, false)
	plain := httptest.NewServer(d)
	defer plain.Close()
	_, d.options["ipport"], _ = net.SplitHostPort(plain.Listener.Addr().String())
	installScriptAgent(t, d)
	a := New(core.FenceDevice{Agent: "fence_script", Options: d.options, Limit: time.Minute}, open, &Pins{})
	if on, err := a.IsOn(t.Context()); !on || !strings.Contains(fmt.Sprint(a.Warnings()), "can't read the certificate") {
		t.Errorf("%v, %v", err, a.Warnings())
	}
}

func TestPortOfTheCertificateIsThatOfTheAgent(t *testing.T) {
	needAgents(t)
	for agent, want := range map[string]string{"fence_redfish": "bmc:443", "fence_vmware_rest": "bmc:443", "fence_pve": "bmc:8006"} {
		a := New(core.FenceDevice{Agent: agent, Options: map[string]string{"ip": "bmc"}}, open, &Pins{})
		if got, err := a.tlsAddress(t.Context()); got != want {
			t.Errorf("%s: %s, %v", agent, got, err)
		}
	}
}

func needAgents(t *testing.T) {
	for _, agent := range []string{"fence_redfish", "fence_vmware_rest", "fence_pve"} {
		if _, err := os.Stat("/usr/sbin/" + agent); err != nil {
			t.Skipf("needs %s of the package fence-agents", agent)
		}
	}
}
