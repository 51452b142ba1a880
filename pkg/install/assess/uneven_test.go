package assess

import (
	"bytes"
	"context"
	"encoding/json"
	"encoding/xml"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/opennebula"
)

const allMonitors = "10.77.7.1:17302 10.77.7.2:17302 10.77.7.3:17302" // on n1, n2 and n3

// unevenSite is a site whose scripts run in a shell, with stand-ins for virsh and rbd. Only VM 1, on n1, is of interest.
type unevenSite struct {
	*site
	monitors string   // CEPH_HOST of the disk
	edits    []string // pairs of old and new text in the responses of oned
	boot     string   // in the domain's element os
	minSize  int      // of the erasure-coded pool, which has two data chunks and one coding chunk
	lacking  string   // the hosts on which libvirt refuses a start
}

func newUnevenSite(t *testing.T) *unevenSite {
	s := &unevenSite{site: newSite(t), monitors: allMonitors, minSize: 2}
	server := httptest.NewServer(http.HandlerFunc(s.serve))
	t.Cleanup(server.Close)
	s.address = server.Listener.Addr().String()
	return s
}

func (s *unevenSite) serve(w http.ResponseWriter, r *http.Request) {
	var call struct {
		Method string `xml:"methodName"`
	}
	if err := xml.NewDecoder(r.Body).Decode(&call); err != nil {
		s.t.Error(err)
	}
	text := strings.ReplaceAll(s.response(call.Method), "</SOURCE>", "</SOURCE><CEPH_HOST>"+s.monitors+"</CEPH_HOST>")
	var payload bytes.Buffer
	_ = xml.EscapeText(&payload, []byte(strings.NewReplacer(s.edits...).Replace(text)))
	fmt.Fprintf(w, "<methodResponse><params><param><value><array><data><value><boolean>1</boolean></value><value><string>%s</string></value>"+
		"<value><i4>0</i4></value></data></array></value></param></params></methodResponse>", &payload)
}

func (s *unevenSite) Run(ctx context.Context, argv ...string) (string, error) {
	host, script := argv[len(argv)-2], argv[len(argv)-1]
	query := cephQuery.FindStringSubmatch(withoutQuotes.Replace(script))
	if query != nil && query[1] == "osd dump" {
		return cephOutputBegins + "\n" + s.osdMap() + "\nkeepone-end\n", nil
	}
	if query != nil || strings.Contains(script, "os-release") || strings.Contains(script, "keepone-stamp") {
		return s.site.Run(ctx, argv...)
	}
	start := "true"
	if strings.Contains(s.lacking, host) {
		start = "echo error: Secret not found; false"
	}
	domain := fmt.Sprintf("<domain type='kvm'>\n  <name>one-%s</name>\n  <os>\n%s\n  </os>\n</domain>", host[1:], s.boot)
	dir := s.t.TempDir()
	virsh := fmt.Sprintf("#!/bin/sh\ncase $* in *create*) %s ;; *dumpxml*) echo \"%s\" ;; *) exit 1 ;; esac\n", start, domain)
	if out, err := exec.CommandContext(ctx, "sh", "-c", `printf %s "$1" >"$0" && chmod +x "$0"`, filepath.Join(dir, "virsh"), virsh).CombinedOutput(); err != nil {
		return string(out), err
	}
	command := exec.CommandContext(ctx, "sh", "-c", script)
	command.Env = []string{"HOME=" + dir, "PATH=" + dir + ":" + os.Getenv("PATH")}
	out, err := command.Output()
	return string(out), err
}

func (s *unevenSite) osdMap() string {
	var osdMap map[string]any
	if err := json.Unmarshal([]byte(s.cephResponse("osd dump")), &osdMap); err != nil {
		s.t.Error(err)
	}
	pools, _ := osdMap["pools"].([]any)
	for _, entry := range pools {
		if pool, _ := entry.(map[string]any); pool["pool_name"] == "coded" {
			pool["min_size"] = s.minSize
		}
	}
	text, _ := json.Marshal(osdMap)
	return string(text)
}

func TestPromiseNeedsWhatTheVMUses(t *testing.T) {
	erasureCoded := []string{"</POOL_NAME>", "</POOL_NAME><EC_POOL_NAME>coded</EC_POOL_NAME>"}
	windows := func(isReadable bool) func(*unevenSite) {
		return func(s *unevenSite) {
			s.edits = []string{"</MEMORY>", "</MEMORY><OS><FIRMWARE>UEFI</FIRMWARE></OS>"}
			file := filepath.Join(s.t.TempDir(), "100/1/web_VARS.fd")
			s.boot = "<nvram>" + file + "</nvram>"
			if isReadable && errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, nil, 0o600)) != nil {
				s.t.Fatal("can't write the variables")
			}
		}
	}
	for name, c := range map[string]struct {
		change func(*unevenSite)
		target string // empty: any
		reason opennebula.ReasonKind
	}{
		"equal hosts":                   {change: func(*unevenSite) {}},
		"only the monitor on its host":  {change: func(s *unevenSite) { s.monitors = "10.77.7.1:17302" }, reason: opennebula.ReasonCeph},
		"the other one is retired":      {change: func(s *unevenSite) { s.monitors = "10.77.7.1 10.77.7.9" }, reason: opennebula.ReasonCeph},
		"only a monitor elsewhere":      {change: func(s *unevenSite) { s.monitors = "10.77.7.2" }},
		"a data pool that survives":     {change: func(s *unevenSite) { s.edits = erasureCoded }},
		"a data pool that needs all":    {change: func(s *unevenSite) { s.edits, s.minSize = erasureCoded, 3 }, reason: opennebula.ReasonCeph},
		"n2 can't start it":             {change: func(s *unevenSite) { s.lacking = "n2" }, target: "n3"},
		"n3 can't start it":             {change: func(s *unevenSite) { s.lacking = "n3" }, target: "n2"},
		"no other host can start it":    {change: func(s *unevenSite) { s.lacking = "n2 n3" }, reason: opennebula.ReasonTrialFailed},
		"variables that it could copy":  {change: windows(true)},
		"variables that it cannot read": {change: windows(false), reason: opennebula.ReasonUEFI},
	} {
		t.Run(name, func(t *testing.T) {
			s := newUnevenSite(t)
			c.change(s)
			found, err := Run(t.Context(), s, Options{Try: true, OnTrials: func(int) {}})
			if err != nil || len(found.Hosts) == 0 || len(found.Hosts[0].VMs) != 1 {
				t.Fatalf("got %+v, %v", found, err)
			}
			vm := found.Hosts[0].VMs[0]
			isAsWanted := vm.Protection == opennebula.ProtectionFull && strings.HasSuffix(vm.Target, c.target)
			if c.reason != "" {
				isAsWanted = vm.Protection == opennebula.ProtectionNone && vm.Reasons[0].Kind == c.reason
			}
			if !isAsWanted || (c.reason == opennebula.ReasonTrialFailed && !strings.HasSuffix(vm.Reasons[0].Text, ": Secret not found")) {
				t.Errorf("got %+v", vm)
			}
		})
	}
}
