package assess

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/base64"
	"encoding/json"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/install/adopt"
)

// site is a front-end with the hosts n1 to n3, which also run Ceph. Each host has a VM with its number.
type site struct {
	t              *testing.T
	driver         string // of its datastore
	version, pool  string
	release        string
	silent         string // a host
	refusesLogin   bool
	lacksCephKey   bool
	address        string
	mu             sync.Mutex
	calls, scripts []string
}

func newSite(t *testing.T) *site {
	s := &site{t: t, version: "6.10.0", driver: "ceph", pool: "rbd", release: "ubuntu 24.04"}
	server := httptest.NewServer(http.HandlerFunc(s.serve))
	t.Cleanup(server.Close)
	s.address = server.Listener.Addr().String()
	return s
}

func (s *site) Fit(context.Context) (adopt.Fit, error) {
	return adopt.Fit{Host: "front", Release: "Ubuntu 24.04", Database: "SQLite", Bytes: 3 << 30}, nil
}

func (s *site) Login(context.Context) (user, password string, err error) {
	return "oneadmin", "secret", nil
}

func (s *site) Dial(ctx context.Context) (net.Conn, error) {
	return (&net.Dialer{}).DialContext(ctx, "tcp", s.address)
}

func (s *site) serve(w http.ResponseWriter, r *http.Request) {
	var call struct {
		Method string `xml:"methodName"`
	}
	if err := xml.NewDecoder(r.Body).Decode(&call); err != nil {
		s.t.Error(err)
	}
	s.mu.Lock()
	s.calls = append(s.calls, call.Method)
	s.mu.Unlock()
	success, code := 1, 0
	if s.refusesLogin {
		success, code = 0, 0x100
	}
	var payload bytes.Buffer
	_ = xml.EscapeText(&payload, []byte(s.response(call.Method)))
	fmt.Fprintf(w, "<methodResponse><params><param><value><array><data><value><boolean>%d</boolean></value><value><string>%s</string></value>"+
		"<value><i4>%d</i4></value></data></array></value></param></params></methodResponse>", success, &payload, code)
}

func (s *site) response(method string) string {
	each := func(format string) string {
		return fmt.Sprintf(format, 1) + fmt.Sprintf(format, 2) + fmt.Sprintf(format, 3)
	}
	switch method {
	case "one.system.version":
		return s.version
	case "one.user.info":
		return "<USER><GROUPS><ID>0</ID></GROUPS></USER>"
	case "one.hostpool.info":
		return "<HOST_POOL>" + each("<HOST><ID>%[1]d</ID><NAME>n%[1]d</NAME><STATE>2</STATE><VM_MAD>kvm</VM_MAD><HOST_SHARE><MAX_MEM>8000000</MAX_MEM>"+
			"<MAX_CPU>800</MAX_CPU></HOST_SHARE><VMS><ID>%[1]d</ID></VMS><TEMPLATE/></HOST>") + "</HOST_POOL>"
	case "one.vmpool.infoextended":
		return "<VM_POOL>" + each("<VM><ID>%[1]d</ID><NAME>vm%[1]d</NAME><STATE>3</STATE><LCM_STATE>3</LCM_STATE><TEMPLATE><CPU>1</CPU><MEMORY>512</MEMORY>"+
			"<DISK><DISK_ID>0</DISK_ID><TYPE>RBD</TYPE><DISK_TYPE>RBD</DISK_TYPE><TM_MAD>ceph</TM_MAD><SOURCE>rbd/one-%[1]d</SOURCE></DISK></TEMPLATE>"+
			"<HISTORY_RECORDS><HISTORY><HOSTNAME>n%[1]d</HOSTNAME><HID>%[1]d</HID><DS_ID>100</DS_ID><TM_MAD>ceph</TM_MAD></HISTORY></HISTORY_RECORDS></VM>") + "</VM_POOL>"
	case "one.datastorepool.info":
		return "<DATASTORE_POOL><DATASTORE><ID>100</ID><TM_MAD>" + s.driver + "</TM_MAD><TEMPLATE><SHARED>YES</SHARED><POOL_NAME>" + s.pool +
			"</POOL_NAME><CEPH_USER>libvirt</CEPH_USER></TEMPLATE></DATASTORE></DATASTORE_POOL>"
	case "one.hostpool.monitoring":
		return "<MONITORING_DATA/>"
	case "one.vmgrouppool.info":
		return "<VM_GROUP_POOL/>"
	case "one.clusterpool.info":
		return "<CLUSTER_POOL/>"
	}
	s.t.Errorf("unexpected call %s", method)
	return ""
}

var (
	cephQuery     = regexp.MustCompile(`--id libvirt ([a-z_ ]+) \|\|`)
	withoutQuotes = strings.NewReplacer(`'`, "", `\`, "")
)

func (s *site) Run(_ context.Context, argv ...string) (string, error) {
	host, script := argv[len(argv)-2], argv[len(argv)-1]
	s.mu.Lock()
	s.scripts = append(s.scripts, script)
	s.mu.Unlock()
	out := "Welcome\n"
	switch query := cephQuery.FindStringSubmatch(withoutQuotes.Replace(script)); {
	case host == s.silent:
		return "", errors.New("ssh: connect to host " + host + " port 22: Connection timed out")
	case query != nil && s.lacksCephKey:
		return "", errors.New("[errno 13] RADOS permission denied (error connecting to the cluster)")
	case query != nil:
		out += cephOutputBegins + "\n" + s.cephResponse(query[1])
	case strings.Contains(script, "os-release"):
		out += "keepone-system Ubuntu\nkeepone-release " + s.release + "\nkeepone-name " + host + ".example.org\nkeepone-bmc yes"
	case strings.Contains(script, "keepone-stamp"):
		out += "keepone-link lo\nkeepone-stamp 1"
	case strings.Contains(script, "dumpxml"):
		out += "keepone-domains " + packed("<domain><name>one-"+host[1:]+"</name></domain>")
	}
	return out + "\nkeepone-end\n", nil
}

func (s *site) cephResponse(command string) string {
	var responses map[string]json.RawMessage
	text, err := os.ReadFile("../../storage/ceph/testdata/three-hosts.json")
	if err := errors.Join(err, json.Unmarshal(text, &responses)); err != nil {
		s.t.Error(err)
	}
	return string(responses[command])
}

func packed(text string) string {
	var compressed bytes.Buffer
	w := gzip.NewWriter(&compressed)
	_, _ = io.WriteString(w, text)
	_ = w.Close()
	return base64.StdEncoding.EncodeToString(compressed.Bytes())
}

func TestVerdicts(t *testing.T) {
	for name, row := range map[string]struct {
		change  func(*site)
		verdict Verdict
		want    []string
	}{
		"a site that fits": {func(*site) {}, Fits, []string{"n1 on 1 1 of 1 yes survives", "it would restart 3 of 3 VMs", "whether each host has a BMC"}},
		"a wrong login": {
			func(s *site) { s.refusesLogin = true }, Unknown, []string{`OpenNebula refuses the login of "oneadmin" in /var/lib/one/.one/one_auth`},
		},
		"oned is down": {func(s *site) { s.address = "127.0.0.1:1" }, Unknown, []string{"OpenNebula does not respond on port 2633 of front"}},
		"a silent host": {
			func(s *site) { s.silent = "n2" }, Unknown,
			[]string{"n2 on 1 0 of 1, 1 unknown yes unknown", "the host n2, because oneadmin can't log in there from the front-end: ssh: connect"},
		},
		"an unknown version": {
			func(s *site) { s.version = "8.0.0" }, NeedsChanges, []string{`OpenNebula has the version "8.0.0", and this keepone knows only the versions 6 and 7`},
		},
		"copies on one host": {
			func(s *site) { s.pool = "loose" }, NeedsChanges, []string{"n1 on 1 0 of 1 yes stops", "Ceph would accept no writes without n1"},
		},
		"no Ceph":         {func(s *site) { s.driver = "shared" }, Unknown, []string{"whether there is shared storage for the front-end"}},
		"no key for Ceph": {func(s *site) { s.lacksCephKey = true }, Unknown, []string{"n1 on 1 1 of 1 yes unknown", "RADOS permission denied"}},
		"a missing pool":  {func(s *site) { s.pool = "other" }, Unknown, []string{`the pool "other", which Ceph does not list`}},
		"old hosts":       {func(s *site) { s.release = "ubuntu 22.04" }, NeedsChanges, []string{"the KVM hosts provide 0", "standalone hosts: n1, n2 and n3"}},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t)
			row.change(s)
			found, err := Run(t.Context(), s, Options{})
			var text strings.Builder
			if err := errors.Join(err, found.Text(&text, terminal.Style{})); err != nil {
				t.Fatal(err)
			}
			words := strings.Join(strings.Fields(text.String()), " ")
			isMissing := func(want string) bool { return !strings.Contains(words, want) }
			if found.Verdict != row.verdict || slices.ContainsFunc(row.want, isMissing) || strings.Contains(words, "secret") {
				t.Errorf("the verdict is %q, want %q with %q:\n%s", found.Verdict, row.verdict, row.want, &text)
			}
		})
	}
}

func TestOnlyReads(t *testing.T) {
	s := newSite(t)
	if _, err := Run(t.Context(), s, Options{}); err != nil {
		t.Fatal(err)
	}
	reading := regexp.MustCompile(`^one\.\w+\.(info|infoextended|monitoring|version)$`)
	for _, method := range s.calls {
		if !reading.MatchString(method) {
			t.Errorf("%s may change something", method)
		}
	}
	redirection := regexp.MustCompile(`>\s*[^\s;|]+`)
	readingCeph := []string{"quorum_status", "mon metadata", "osd dump", "osd tree", "osd crush rule dump", "config dump"}
	for _, script := range s.scripts {
		query := cephQuery.FindStringSubmatch(withoutQuotes.Replace(script))
		writes := slices.ContainsFunc(redirection.FindAllString(script, -1), func(to string) bool { return to != ">/dev/null" })
		if writes || strings.Count(script, "virsh") != strings.Count(script, "virsh --readonly") || (query != nil && !slices.Contains(readingCeph, query[1])) {
			t.Errorf("this script may change something: %s", script)
		}
	}
	if len(s.calls) < 5 || len(s.scripts) < 3+3+len(readingCeph) {
		t.Errorf("there were only %d calls and %d scripts", len(s.calls), len(s.scripts))
	}
}
