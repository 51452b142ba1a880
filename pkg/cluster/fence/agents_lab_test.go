//go:build lab

package fence

import (
	"bytes"
	"crypto/ed25519"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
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
	"github.com/keepone-ha/keepone/pkg/driver/fenceagent"
	"github.com/keepone-ha/keepone/pkg/driver/ipmi"
)

// These tests run the agents of the package fence-agents against services on the loopback device.

// patientLimit is a device's limit that a busy machine does not reach.
const patientLimit = 2 * time.Minute

// redfishBMC is a Redfish service with one system.
type redfishBMC struct {
	password  string      // "secret" if empty
	redirects bool        // a path without a slash at its end is redirected
	tls       *tls.Config // nil: that of httptest
	moved     atomic.Bool // the system has another path
	off       atomic.Bool
	refused   atomic.Int32 // logins
	responses atomic.Int32 // before the order to switch off
	server    *httptest.Server
}

func (b *redfishBMC) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.Method == http.MethodGet && !b.off.Load() {
		b.responses.Add(1)
	}
	if b.redirects && !strings.HasSuffix(r.URL.Path, "/") {
		http.Redirect(w, r, "https://"+r.Host+r.URL.Path+"/", http.StatusPermanentRedirect)
		return
	}
	if _, password, _ := r.BasicAuth(); password != "secret" && (b.password == "" || password != b.password) {
		b.refused.Add(1)
		http.Error(w, "{}", http.StatusUnauthorized)
		return
	}
	system := map[bool]string{false: "/redfish/v1/Systems/1", true: "/redfish/v1/Systems/Self"}[b.moved.Load()]
	switch strings.TrimSuffix(r.URL.Path, "/") {
	case "/redfish/v1":
		fmt.Fprint(w, `{"Systems":{"@odata.id":"/redfish/v1/Systems"}}`)
	case "/redfish/v1/Systems":
		fmt.Fprintf(w, `{"Members":[{"@odata.id":%q}]}`, system)
	case system:
		state := map[bool]string{true: "Off", false: "On"}[b.off.Load()]
		fmt.Fprintf(w, `{"UUID":%q,"PowerState":%q,"Actions":{"#ComputerSystem.Reset":{"target":"/reset/"}}}`, rightGUID, state)
	case "/reset":
		order, _ := io.ReadAll(r.Body)
		b.off.Store(strings.Contains(string(order), "ForceOff"))
	default:
		http.Error(w, "{}", http.StatusNotFound)
	}
}

// serve starts a service, and returns a device with the agent for it.
func serve(t *testing.T, agent string, handler http.Handler, config *tls.Config) (core.FenceDevice, *httptest.Server) {
	t.Helper()
	if _, err := os.Stat("/usr/sbin/" + agent); err != nil {
		t.Skipf("needs %s of the package fence-agents", agent)
	}
	server := httptest.NewUnstartedServer(handler)
	server.TLS, server.Config.ErrorLog = config, log.New(io.Discard, "", 0)
	if config != nil && len(config.Certificates) > 0 { // StartTLS would parse the certificate
		server.Listener = tls.NewListener(server.Listener, config)
		server.Start()
	} else {
		server.StartTLS()
	}
	t.Cleanup(server.Close)
	ip, port, _ := net.SplitHostPort(server.Listener.Addr().String())
	return core.FenceDevice{Agent: agent, Level: 1, Limit: patientLimit, Options: map[string]string{
		"ip": ip, "ipport": port, "username": "keepone", "password": "secret", "ssl_insecure": "1",
	}}, server
}

func (b *redfishBMC) device(t *testing.T) core.FenceDevice {
	t.Helper()
	var d core.FenceDevice
	d, b.server = serve(t, "fence_redfish", b, b.tls)
	return d
}

func openDevice(t *testing.T, d core.FenceDevice) Handle {
	t.Helper()
	handle, err := Open(core.BMCSpec{Devices: []core.FenceDevice{d}}, nil)
	if err != nil {
		t.Fatal(err)
	}
	return handle
}

func fenceWith(t *testing.T, handle Handle, guid string) Result {
	t.Helper()
	order := Order{Node: "n2", WholeNode: true, MayPowerOff: true, GUID: guid, Gap: time.Millisecond, Limit: patientLimit}
	return Attempt(t.Context(), order, Parts{BMC: handle, Proved: func(core.Proof) {}, Now: func() core.Time { return 1 }})
}

// negativeSerial returns a certificate that Go refuses to parse, and OpenSSL accepts.
func negativeSerial(t *testing.T) *tls.Config {
	t.Helper()
	public, private, _ := ed25519.GenerateKey(nil)
	template := &x509.Certificate{SerialNumber: big.NewInt(0x7a7b7c7d)}
	der, err := x509.CreateCertificate(nil, template, template, public, private)
	if err != nil {
		t.Fatal(err)
	}
	der = bytes.Replace(der, []byte{0x7a, 0x7b, 0x7c, 0x7d}, []byte{0x8a, 0x7b, 0x7c, 0x7d}, 1)
	return &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: private}}}
}

// keepone requests the UUID itself. That must work wherever the agent does.
func TestRedfishThatTheAgentCanUse(t *testing.T) {
	type options = map[string]string
	rsaOnly := &tls.Config{MaxVersion: tls.VersionTLS12, CipherSuites: []uint16{tls.TLS_RSA_WITH_AES_256_GCM_SHA384}} //nolint:gosec // as such a BMC has it
	for name, c := range map[string]struct {
		bmc    *redfishBMC
		change func(options)
	}{
		"redirect":               {&redfishBMC{redirects: true}, func(options) {}},
		"RSA key exchange":       {&redfishBMC{tls: rsaOnly}, func(options) {}},
		"negative serial number": {&redfishBMC{tls: negativeSerial(t)}, func(options) {}},
		"port in ip":             {&redfishBMC{}, func(o options) { o["ip"] += ":" + o["ipport"]; o["ipport"] = "1" }},
		"password_script":        {&redfishBMC{}, func(o options) { o["password_script"], o["password"] = "echo secret; exit 1", "wrong" }},
		"Latin-1 in quotes":      {&redfishBMC{password: "gr\xfcn"}, func(o options) { o["password"] = `"grün" ` }},
		"other names": {&redfishBMC{}, func(o options) {
			o["login"], o["passwd_script"], o["plug"], o["port_as_ip"], o["ssl-insecure"] = "keepone", "echo secret", o["ip"], "1", "yes"
			for _, name := range []string{"username", "password", "ip", "ssl_insecure"} {
				delete(o, name)
			}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			d := c.bmc.device(t)
			c.change(d.Options)
			report, err := openDevice(t, d).Check(t.Context())
			if err != nil || report.GUID != rightGUID || report.Power.State != ipmi.On || c.bmc.refused.Load() > 0 {
				t.Errorf("%+v after %d refused logins: %v", report, c.bmc.refused.Load(), err)
			}
		})
	}
}

func TestRedfishCertificateIsVerifiedAsByTheAgent(t *testing.T) {
	bmc := &redfishBMC{}
	d := bmc.device(t)
	delete(d.Options, "ssl_insecure")
	t.Setenv("REQUESTS_CA_BUNDLE", "")
	if _, err := openDevice(t, d).Identity(t.Context()); err == nil || !strings.Contains(err.Error(), "certificate") || bmc.responses.Load() > 0 {
		t.Errorf("an unknown certificate, and %d requests: %v", bmc.responses.Load(), err)
	}
	bundle := filepath.Join(t.TempDir(), "bundle.pem")
	if err := os.WriteFile(bundle, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: bmc.server.Certificate().Raw}), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("REQUESTS_CA_BUNDLE", bundle)
	d.Options["systems_uri"] = "/redfish/v1/Systems/1"
	if guid, err := openDevice(t, d).Identity(t.Context()); guid != rightGUID {
		t.Errorf("a certificate that the agent trusts: %v", err)
	}
}

// With 2 s for each response, the order of a checked device must arrive within the first attempt of 15 s. A delay from
// a stored document must not postpone it.
func TestRedfishIsFencedAfterFewResponses(t *testing.T) {
	const most = 5
	bmc := &redfishBMC{redirects: true}
	d := bmc.device(t)
	d.Options["delay"] = "3600"
	handle := openDevice(t, d)
	if _, err := handle.Check(t.Context()); err != nil {
		t.Fatal(err)
	}
	if warning := warningOf(handle); !strings.Contains(warning.Text, "the option delay") {
		t.Errorf("the warning is %+v", warning)
	}
	bmc.responses.Store(0)
	if result := fenceWith(t, handle, rightGUID); !result.Confirmed || bmc.responses.Load() > most {
		t.Errorf("%d responses came before the order: %+v", bmc.responses.Load(), result)
	}
}

func TestRedfishSystemWithANewPath(t *testing.T) {
	bmc := &redfishBMC{}
	agent := fenceagent.New(bmc.device(t), func(value string) (string, error) { return value, nil }, &fenceagent.Pins{})
	agent.Prepare(t.Context())
	bmc.moved.Store(true)
	if guid, err := agent.Identity(t.Context()); guid != rightGUID {
		t.Errorf("the identity after the change: %v", err)
	}
	bmc.moved.Store(false)
	if _, err := agent.IsOn(t.Context()); err == nil {
		t.Error("the agent has not got the remembered path")
	}
	if on, err := agent.IsOn(t.Context()); !on {
		t.Errorf("the path is still remembered after a failure: %v", err)
	}
}

// vCenter has one virtual machine. Its agent prints "Status: OFF" for a suspended one too.
type vCenter struct{ state atomic.Value }

func (v *vCenter) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	switch {
	case strings.HasSuffix(r.URL.Path, "/session"):
		fmt.Fprint(w, `{"value":"token"}`)
	case strings.HasSuffix(r.URL.Path, "/stop"):
		v.state.Store("POWERED_OFF")
	default:
		fmt.Fprintf(w, `{"value":[{"vm":"vm-1","name":"n2","power_state":%q}]}`, v.state.Load())
	}
}

func TestSuspendedMachineIsNoProof(t *testing.T) {
	vm := &vCenter{}
	vm.state.Store("SUSPENDED")
	d, _ := serve(t, "fence_vmware_rest", vm, nil)
	d.Options["plug"], d.Options["power_wait"] = "n2", "0"
	handle := openDevice(t, d)
	if err := handle.Off(t.Context()); err != nil {
		t.Fatal(err)
	}
	if proof, err := ReadOff(t.Context(), handle, "", time.Millisecond); !errors.Is(err, ErrMayBeSuspended) {
		t.Errorf("a suspended machine: %q, %v", proof.Reading, err)
	}
	vm.state.Store("POWERED_ON")
	if result := fenceWith(t, handle, ""); !result.Confirmed {
		t.Errorf("a machine that keepone has powered off: %+v", result)
	}
}
