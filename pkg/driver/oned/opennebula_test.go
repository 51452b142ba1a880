package oned_test

import (
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/driver/oned"
)

// answers has for each method a function of the arguments after the session. The result is a
// string, an int, or a refusal.
type answers map[string]func(arguments []string) any

type refusal struct {
	code int
	text string
}

const session = "oneadmin:pa<ss&"

func (o answers) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var call struct {
		Method string `xml:"methodName"`
		Params []struct {
			String string `xml:"string"`
			Int    string `xml:"i4"`
		} `xml:"params>param>value"`
	}
	if err := xml.NewDecoder(r.Body).Decode(&call); err != nil || r.URL.Path != "/RPC2" || len(call.Params) == 0 {
		http.Error(w, "no call", http.StatusBadRequest)
		return
	}
	var arguments []string
	for _, p := range call.Params[1:] {
		arguments = append(arguments, p.String+p.Int)
	}
	var result any = refusal{0x100, "User couldn't be authenticated, aborting call."}
	if call.Params[0].String == session {
		result = o[call.Method](arguments)
	}
	ok, payload, code := 1, "", 0
	switch result := result.(type) {
	case int:
		payload = fmt.Sprintf("<i4>%d</i4>", result)
	case string:
		payload = "<string>" + escape(result) + "</string>"
	case refusal:
		ok, payload, code = 0, "<string>"+escape(result.text)+"</string>", result.code
	}
	_, _ = fmt.Fprintf(w, `<?xml version="1.0" encoding="UTF-8"?><methodResponse><params><param><value><array><data>`+
		`<value><boolean>%d</boolean></value><value>%s</value><value><i4>%d</i4></value></data></array></value></param></params></methodResponse>`, ok, payload, code)
}

func escape(s string) string {
	var b strings.Builder
	_ = xml.EscapeText(&b, []byte(s))
	return b.String()
}

func connect(t *testing.T, handler http.Handler, password string) *oned.Client {
	t.Helper()
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	at := netip.MustParseAddrPort(server.Listener.Addr().String())
	return oned.New(oned.Options{Host: at.Addr(), Port: int(at.Port()), User: "oneadmin", Password: password})
}

func file(t *testing.T, name string) func([]string) any {
	t.Helper()
	text, err := os.ReadFile("testdata/" + name)
	if err != nil {
		t.Fatal(err)
	}
	return func([]string) any { return string(text) }
}

func TestLists(t *testing.T) {
	c := connect(t, answers{
		"one.hostpool.info": file(t, "hosts.xml"), "one.vmpool.info": file(t, "vms.xml"), "one.hookpool.info": file(t, "hooks.xml"),
	}, "pa<ss&")
	hosts, err := c.Hosts(t.Context())
	check(t, err, hosts, []oned.Host{
		{ID: 0, Name: "n1.example.org", State: oned.HostMonitored, VMs: []int{4, 11}},
		{ID: 3, Name: "10.78.0.3", State: oned.HostError},
	})
	vms, err := c.VMs(t.Context())
	check(t, err, vms, []oned.VM{
		{ID: 11, Name: `web "1" größer, (a+b) %s`, State: oned.StateActive, LCM: 16, Host: "n1.example.org", HostID: 0, Resched: true, Action: oned.ActionMigrate, Created: time.Unix(1690000000, 0)},
		{ID: 12, Name: "new", State: oned.StatePending, HostID: -1, Created: time.Unix(1700000000, 0), Lock: oned.LockUse},
	})
	hooks, err := c.Hooks(t.Context())
	check(t, err, hooks, []oned.Hook{
		{ID: 0, Name: "vm done", Type: "state", Resource: "VM", State: "DONE", Command: "log.sh", Arguments: "$TEMPLATE", Remote: "NO"},
		{
			ID: 4, Name: "host_error", Type: "state", Resource: "HOST", State: "ERROR", Command: "ft/host_error.rb",
			Arguments: "$TEMPLATE -m -p 5", ArgumentsStdin: "yes", Remote: "NO",
		},
	})
}

func check[T any](t *testing.T, err error, got, want T) {
	t.Helper()
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got  %+v, %v\nwant %+v", got, err, want)
	}
}

// TestPages: oned has 1200 VMs. Ten of the first page end before the second one is read.
func TestPages(t *testing.T) {
	first, calls := 0, 0
	c := connect(t, answers{"one.vmpool.info": func(arguments []string) any {
		var offset, size int
		if _, err := fmt.Sscan(arguments[1]+" "+arguments[2], &offset, &size); err != nil || arguments[0] != "-2" || arguments[3] != "-1" || size >= -1 {
			return refusal{0x1000, "wrong arguments"}
		}
		var b strings.Builder
		b.WriteString("<VM_POOL>")
		for id := first + offset; id < min(first+offset-size, 1200); id++ {
			fmt.Fprintf(&b, "<VM><ID>%d</ID><NAME>v</NAME><STATE>3</STATE><LCM_STATE>3</LCM_STATE><HISTORY_RECORDS/></VM>", id)
		}
		first, calls = 10, calls+1
		return b.String() + "</VM_POOL>"
	}}, "pa<ss&")
	vms, err := c.VMs(t.Context())
	if err != nil || len(vms) != 1200 || calls != 3 {
		t.Fatalf("%d VMs in %d calls, %v", len(vms), calls, err)
	}
	for i, vm := range vms {
		if vm.ID != i {
			t.Fatalf("VM %d is listed at %d", vm.ID, i)
		}
	}
}

func TestVMSet(t *testing.T) {
	calls := 0
	client := connect(t, answers{"one.vmpool.infoset": func(arguments []string) any {
		calls++
		pool := ""
		for id := range strings.SplitSeq(arguments[0], ",") {
			state := oned.StateActive
			if id == "3" {
				state = oned.StateDone
			}
			pool = fmt.Sprintf("<VM><ID>%s</ID><STATE>%d</STATE></VM>", id, state) + pool
		}
		return "<VM_POOL>" + pool + "</VM_POOL>"
	}}, "pa<ss&")
	ids := make([]int, 600)
	for i := range ids {
		ids[i] = i
	}
	vms, err := client.VMSet(t.Context(), ids)
	if err != nil || calls != 2 || len(vms) != 599 || vms[3].ID != 4 || vms[598].ID != 599 {
		t.Errorf("%d calls returned %d VMs, %v", calls, len(vms), err)
	}
}

func TestChanges(t *testing.T) {
	var got []string
	note := func(method string, result any) func([]string) any {
		return func(arguments []string) any {
			got = append(got, method+" "+strings.Join(arguments, "|"))
			return result
		}
	}
	c := connect(t, answers{
		"one.vm.action": note("action", 11), "one.vm.recover": note("recover", 11), "one.host.status": note("status", 3),
		"one.hook.allocate": note("allocate", 5), "one.hook.update": note("update", 5), "one.hook.delete": note("delete", 5),
	}, "pa<ss&")
	id, err := c.AddHook(t.Context(), "NAME=\"x\"\n")
	if id != 5 {
		t.Errorf("hook %d, want 5", id)
	}
	if err := errors.Join(
		err, c.Act(t.Context(), 11, "resched"), c.Recover(t.Context(), 11, oned.RecoverRetry),
		c.SetHost(t.Context(), 3, oned.OfflineHost), c.UpdateHook(t.Context(), 5, "A=1"), c.DeleteHook(t.Context(), 5),
	); err != nil {
		t.Error(err)
	}
	check(t, nil, got, []string{"allocate NAME=\"x\"\n", "action resched|11", "recover 11|2", "status 3|2", "update 5|A=1|0", "delete 5"})
}

func TestRefusals(t *testing.T) {
	wrong := connect(t, answers{}, "old secret")
	if _, err := wrong.Hosts(t.Context()); !errors.Is(err, oned.ErrLogin) || strings.Contains(err.Error(), "old secret") {
		t.Errorf("wrong password: %v", err)
	}
	c := connect(t, answers{
		"one.hookpool.info": func([]string) any { return refusal{0x200, "Not authorized to perform INFO HOOK"} },
		"one.vm.action":     func([]string) any { return refusal{0x800, "This action is not available for state POWEROFF"} },
		"one.hostpool.info": func([]string) any { return "<HOST_POOL><HOST><ID>1</ID>" },
		"one.vmpool.info":   func([]string) any { return "<HOST_POOL></HOST_POOL>" },
	}, "pa<ss&")
	if _, err := c.Hooks(t.Context()); !errors.Is(err, oned.ErrLogin) || !strings.Contains(err.Error(), "does not permit it to oneadmin") {
		t.Errorf("not permitted: %v", err)
	}
	if err := c.Act(t.Context(), 1, "resched"); err == nil || errors.Is(err, oned.ErrLogin) || !strings.Contains(err.Error(), "not available for state") {
		t.Errorf("refused action: %v", err)
	}
	if hosts, err := c.Hosts(t.Context()); err == nil {
		t.Errorf("an answer that is cut off has hosts: %+v", hosts)
	}
	if _, err := c.VMs(t.Context()); err == nil || !strings.Contains(err.Error(), "not a VM_POOL") {
		t.Errorf("another pool: %v", err)
	}
}

func TestManyObjects(t *testing.T) {
	c := connect(t, answers{"one.vmpool.info": func([]string) any { return "<VM_POOL>" + strings.Repeat("<VM/>", 1<<15) + "</VM_POOL>" }}, "pa<ss&")
	if _, err := c.VMs(t.Context()); err == nil || !strings.Contains(err.Error(), "more than 20000 objects") {
		t.Errorf("VMs = %v", err)
	}
}

// TestLargeAnswer: what keepone reads of an answer is limited.
func TestLargeAnswer(t *testing.T) {
	c := connect(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		for chunk := strings.Repeat("<a>", 1<<16); ; {
			if _, err := io.WriteString(w, chunk); err != nil {
				return
			}
		}
	}), "x")
	if _, err := c.Version(t.Context()); !errors.Is(err, oned.ErrTooLarge) {
		t.Errorf("Version = %v", err)
	}
}

func TestNoAnswer(t *testing.T) {
	c := connect(t, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body) // only then the server notices that the client has gone
		<-r.Context().Done()
	}), "x")
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if _, err := c.Version(ctx); err == nil || !strings.Contains(err.Error(), "oned is too slow, or hangs") {
		t.Errorf("Version = %v", err)
	}
}

// TestGroup: oned shows no hosts and no hooks to a user outside of the group oneadmin. An OpenNebula that
// has none looks the same.
func TestGroup(t *testing.T) {
	for groups, permitted := range map[string]bool{
		"<GID>1</GID><GROUPS><ID>1</ID></GROUPS>":             false,
		"<GID>0</GID><GROUPS><ID>0</ID></GROUPS>":             true,
		"<GID>1</GID><GROUPS><ID>0</ID><ID>1</ID></GROUPS>":   true,
		"<GID>1</GID><GROUPS><ID>1</ID><ID>100</ID></GROUPS>": false,
	} {
		c := connect(t, answers{
			"one.hostpool.info": func([]string) any { return "<HOST_POOL></HOST_POOL>" },
			"one.hookpool.info": func([]string) any { return "<HOOK_POOL></HOOK_POOL>" },
			"one.user.info": func(arguments []string) any {
				if arguments[0] != "-1" {
					return refusal{0x200, "Not authorized to perform USE USER"}
				}
				return "<USER><ID>2</ID>" + groups + "<NAME>oneadmin</NAME></USER>"
			},
		}, "pa<ss&")
		_, hosts := c.Hosts(t.Context())
		_, hooks := c.Hooks(t.Context())
		for _, err := range []error{hosts, hooks} {
			if permitted != (err == nil) || permitted == errors.Is(err, oned.ErrNotPermitted) {
				t.Errorf("%s: %v", groups, err)
			}
		}
	}
}
