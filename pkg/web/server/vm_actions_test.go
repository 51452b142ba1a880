package server

import (
	"net/url"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/opennebula"
)

func startedExcept13(ask opennebula.StartVMsRequest) opennebula.VMResults {
	var results []opennebula.VMResult
	for _, vm := range ask.VMs {
		result := opennebula.VMResult{ID: vm, Result: opennebula.VMStarted, Host: ask.Host}
		if vm == 13 {
			result = opennebula.VMResult{ID: vm, Result: opennebula.VMRefused, Reason: "its host is silent"}
		}
		results = append(results, result)
	}
	return opennebula.NewVMResults("one", results)
}

func TestButtonsForVMs(t *testing.T) {
	s := newSite(t)
	ann, bob := s.logIn("127.0.0.1", "ann"), s.logIn("127.0.0.1", "bob")
	s.ask(bob, "/do/vm-start", url.Values{"id": {"7"}, "confirm": {"yes"}})
	s.ask(ann, "/do/vm-start", url.Values{"id": {"7"}})
	s.ask(ann, "/do/vm-start", url.Values{"id": {"7; reboot"}, "confirm": {"yes"}})
	if calls := s.daemon.count(opennebula.MethodStartVMs); calls > 0 {
		t.Errorf("%d requests without a permission, a confirmation or a VM", calls)
	}
	for _, c := range []struct{ path, vms, want string }{
		{"/do/vm-start", "7 8", "Done: VM 7 runs on n2. VM 8 runs on n2."},
		{"/do/vm-start", "7 13", "Refused: VM 13 was not started: its host is silent."},
		{"/do/vm-return", "", "Done: VM 7 is back on n2."},
	} {
		s.ask(ann, c.path, url.Values{"service": {"one"}, "node": {"n2"}, "id": {c.vms}, "confirm": {"yes"}})
		if _, text := s.ask(ann, "/", nil); !strings.Contains(text, c.want) {
			t.Errorf("no %q in %s", c.want, text)
		}
	}
}
