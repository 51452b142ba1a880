package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// site is a cloud with KVM hosts in memory.
type site struct {
	t    *testing.T
	path string // of the database
	db   *records
	*cloud

	hostMu sync.Mutex
	runs   map[string][]int // by host
	dead   map[string]bool
	agents map[string]bool
	// logIn runs before an order that starts or stops a guest. Its error is that of the order.
	logIn func(host, order string) error
}

// inSite runs a test in virtual time, with hosts that have the IDs 0, 1, …
func inSite(t *testing.T, hosts []string, test func(s *site)) {
	t.Helper()
	folder := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		s := &site{t: t, path: filepath.Join(folder, "one.db"), runs: map[string][]int{}, dead: map[string]bool{}, agents: map[string]bool{}}
		s.open()
		defer s.end()
		for _, name := range hosts {
			s.call("one.host.allocate", name, "kvm", "kvm", 0)
		}
		time.Sleep(2 * monitorInterval)
		test(s)
	})
}

func (s *site) open() {
	s.t.Helper()
	var err error
	if s.db, err = openRecords(s.path); err != nil {
		s.t.Fatal(err)
	}
	if s.cloud, err = openCloud(s.t.Context(), s.db, filepath.Join(filepath.Dir(s.path), "oned.log")); err != nil {
		s.t.Fatal(err)
	}
	s.mu.Lock()
	s.ask = s.obey
	s.busy = time.Sleep
	s.mu.Unlock()
	// The test acts just after the ticks of the monitor, because it would race with a tick at the same instant.
	time.Sleep(time.Millisecond)
}

func (s *site) end() {
	s.close()
	s.db.close()
}

// obey is a KVM host's answer.
func (s *site) obey(_ context.Context, host, order string) ([]int, error) {
	if s.logIn != nil && isAction(order) {
		if err := s.logIn(host, order); err != nil {
			return nil, err
		}
	}
	s.hostMu.Lock()
	defer s.hostMu.Unlock()
	if s.dead[host] {
		return nil, errors.New("no route to host")
	}
	var id int
	_, _ = fmt.Sscanf(order, "start %d", &id)
	_, _ = fmt.Sscanf(order, "stop %d", &id)
	at := slices.Index(s.runs[host], id)
	switch {
	case order == orderStartAgent, order == orderStopAgent:
		s.agents[host] = order == orderStartAgent
	case order == orderReport && !s.agents[host]:
		return nil, errors.New("no agent")
	case strings.HasPrefix(order, "start"):
		s.runs[host] = append(s.runs[host], id)
	case strings.HasPrefix(order, "stop") && at >= 0:
		s.runs[host] = slices.Delete(s.runs[host], at, at+1)
	}
	return slices.Clone(s.runs[host]), nil
}

func (s *site) kill(host string) {
	s.hostMu.Lock()
	defer s.hostMu.Unlock()
	s.dead[host], s.runs[host] = true, nil
	s.agents[host] = false
}

// reboot ends the guests and the agent of a host, which responds again at once.
func (s *site) reboot(host string) {
	s.kill(host)
	s.hostMu.Lock()
	defer s.hostMu.Unlock()
	s.dead[host] = false
}

// call returns the value of a call, or its error.
func (s *site) call(method string, args ...any) string {
	call := methodCall{Method: method, Params: make([]argument, 1, 8)}
	for _, arg := range args {
		switch arg := arg.(type) {
		case int:
			call.Params = append(call.Params, argument{I4: fmt.Sprint(arg)})
		case bool:
			call.Params = append(call.Params, argument{Boolean: map[bool]string{true: "1", false: "0"}[arg]})
		case string:
			call.Params = append(call.Params, argument{String: arg})
		}
	}
	value, err := (&oned{cloud: s.cloud}).methods()[method](call)
	if err != nil {
		return err.Error()
	}
	return fmt.Sprint(value)
}

// is checks the state, LCM state and host of a guest.
func (s *site) is(id, state, lcm int, host string) {
	s.t.Helper()
	got := s.call("one.vm.info", id)
	for _, want := range []string{fmt.Sprintf("<STATE>%d</STATE>", state), fmt.Sprintf("<LCM_STATE>%d</LCM_STATE>", lcm), "<HOSTNAME>" + host + "</HOSTNAME>"} {
		if !strings.Contains(got, want) {
			s.t.Errorf("guest %d lacks %s: %s", id, want, got)
		}
	}
}

func TestVMsOfALostHost(t *testing.T) {
	inSite(t, []string{"a", "b"}, func(s *site) {
		s.call("one.vm.allocate", `NAME = "web"`, true)
		if got := s.call("one.vm.deploy", 0, 0, false, -1, ""); got != "0" {
			t.Fatal(got)
		}
		synctest.Wait()
		s.is(0, stateActive, lcmRunning, "a")
		s.kill("a")
		time.Sleep(3 * hostSilence)
		s.is(0, stateActive, lcmUnknown, "a")
		if got := s.call("one.host.info", 0); !strings.Contains(got, "<STATE>3</STATE>") || !strings.Contains(got, "<VMS><ID>0</ID></VMS>") {
			t.Errorf("the lost host: %s", got)
		}
		s.call("one.vm.action", "resched", 0)
		time.Sleep(monitorInterval)
		s.is(0, stateActive, lcmRunning, "b")
		if !slices.Equal(s.runs["b"], []int{0}) {
			t.Errorf("it runs at %v", s.runs)
		}
		s.reboot("a")
		s.reboot("b")
		time.Sleep(2 * hostSilence)
		s.is(0, statePoweroff, lcmInit, "b")
		s.call("one.vm.action", "resched", 0)
		time.Sleep(monitorInterval)
		s.is(0, statePoweroff, lcmInit, "a")
		s.call("one.vm.action", "resume", 0)
		synctest.Wait()
		s.is(0, stateActive, lcmRunning, "a")
	})
}

// TestHostIsBack checks that a host stays in ERROR after its answers arrive again, until its configuration does.
func TestHostIsBack(t *testing.T) {
	inSite(t, []string{"a"}, func(s *site) {
		s.call("one.vm.allocate", "NAME = web", false)
		time.Sleep(2 * monitorInterval)
		s.hostMu.Lock()
		s.dead["a"] = true // its cable is out
		s.hostMu.Unlock()
		time.Sleep(systemInterval - time.Duration(time.Now().UnixNano())%systemInterval + 2*hostSilence)
		before := s.call("one.hostpool.monitoring")
		s.hostMu.Lock()
		s.dead["a"] = false
		s.hostMu.Unlock()
		time.Sleep(2 * monitorInterval)
		s.is(0, stateActive, lcmRunning, "a")
		if got := s.call("one.host.info", 0); !strings.Contains(got, "<STATE>3</STATE>") || s.call("one.hostpool.monitoring") == before {
			t.Errorf("soon after: %s", got)
		}
		time.Sleep(systemInterval)
		if got := s.call("one.host.info", 0); !strings.Contains(got, "<STATE>2</STATE>") {
			t.Errorf("later: %s", got)
		}
	})
}

// TestInterruptedDeployment ends the front-end while it copies the disks of a guest. The next one
// leaves it so, until an operator continues.
func TestInterruptedDeployment(t *testing.T) {
	inSite(t, []string{"a"}, func(s *site) {
		s.call("one.vm.allocate", "NAME = web\nCOPY = 10s", false)
		time.Sleep(monitorInterval)
		s.end()
		s.open()
		time.Sleep(time.Minute)
		s.is(0, stateActive, lcmProlog, "a")
		if got := s.call("one.vm.action", "resched", 0); !strings.Contains(got, "not available") {
			t.Errorf("resched: %s", got)
		}
		s.call("one.vm.recover", 0, 2)
		time.Sleep(5 * time.Second)
		s.call("one.vm.recover", 0, 4) // from the beginning
		time.Sleep(9 * time.Second)
		s.is(0, stateActive, lcmProlog, "a")
		time.Sleep(2 * time.Second)
		s.is(0, stateActive, lcmRunning, "a")
		if got := s.call("one.vm.info", 0); strings.Count(got, "<HISTORY>") != 2 || !strings.Contains(got, "<ACTION>14</ACTION>") {
			t.Errorf("its history: %s", got)
		}
	})
}

func TestRecover(t *testing.T) {
	inSite(t, []string{"a", "b"}, func(s *site) {
		s.call("one.vm.allocate", "NAME = web", true)
		s.kill("a")
		s.call("one.vm.deploy", 0, 0, false, -1, "")
		synctest.Wait()
		s.is(0, stateActive, lcmBootFailure, "a")
		for _, c := range []struct{ how, lcm int }{{0, lcmBootFailure}, {2, lcmBootFailure}, {1, lcmRunning}, {1, lcmRunning}} {
			s.call("one.vm.recover", 0, c.how)
			synctest.Wait()
			s.is(0, stateActive, c.lcm, "a")
		}
		s.call("one.vm.action", "resched", 0) // it can't be saved on a
		time.Sleep(monitorInterval)
		s.is(0, stateActive, lcmRunning, "a")
		if got := s.call("one.vm.recover", 7, 2); got != "Error getting virtual machine [7]." {
			t.Errorf("no such guest: %s", got)
		}
	})
}

// TestVMThatIsOff checks that only OpenNebula's most dangerous recovery is possible with it.
func TestVMThatIsOff(t *testing.T) {
	inSite(t, []string{"a"}, func(s *site) {
		s.call("one.vm.allocate", "NAME = web", false)
		time.Sleep(monitorInterval)
		s.reboot("a")
		time.Sleep(2 * hostSilence)
		s.is(0, statePoweroff, lcmInit, "a")
		if got := s.call("one.vm.recover", 0, 1); !strings.Contains(got, "wrong state") {
			t.Errorf("success: %s", got)
		}
		if got := s.call("one.vm.recover", 0, 4); got != "0" {
			t.Errorf("recreate: %s", got)
		}
		time.Sleep(monitorInterval)
		s.is(0, stateActive, lcmRunning, "a")
	})
}

// TestHostsOfAMigration checks which hosts have a guest in their lists.
func TestHostsOfAMigration(t *testing.T) {
	a, b := &host{ID: 0}, &host{ID: 1}
	for lcm, both := range map[int]bool{lcmSaveMigrate: true, lcmPrologMigrate: false, lcmRunning: false} {
		g := &storedVM{State: stateActive, LCM: lcm, Places: []place{{Host: a.ID}, {Host: b.ID}}}
		if !g.needs(b) || g.needs(a) != both {
			t.Errorf("LCM state %d: listed on the first host: %v, on the second: %v", lcm, g.needs(a), g.needs(b))
		}
	}
}

// TestHostHook checks that a hook runs when a host fails, and not again with the next front-end.
func TestHostHook(t *testing.T) {
	inSite(t, []string{"a"}, func(s *site) {
		const name = "NAME = \"host-error\"\nTYPE = state\nRESOURCE = HOST\nSTATE = ERROR\n"
		for _, c := range []struct{ template, want string }{
			{name, "COMMAND attribute"},
			{"COMMAND = /bin/true", "Invalid Hook type"},
			{"NAME = [ A = b ]", "Parse error"},
			{name + "COMMAND = /does/not/exist\n", "0"},
			{name + "COMMAND = x", "NAME is already taken by Hook 0."},
		} {
			if got := s.call("one.hook.allocate", c.template); !strings.Contains(got, c.want) {
				t.Errorf("%q: %s", c.template, got)
			}
		}
		s.call("one.hook.update", 0, "ARGUMENTS = \"$TEMPLATE -m\"\nARGUMENTS_STDIN = \"yes\"", 1)
		if got := s.call("one.hook.info", 0); !strings.Contains(got, "<ARGUMENTS><![CDATA[$TEMPLATE -m]]></ARGUMENTS>") || !strings.Contains(got, "<COMMAND>") {
			t.Errorf("updated hook: %s", got)
		}
		s.call("one.host.update", 0, "MARK = yes", 1)
		s.call("one.host.update", 0, "OTHER = yes", 1)
		s.kill("a")
		time.Sleep(3 * hostSilence)
		if got := s.call("one.host.info", 0); !strings.Contains(got, "<MARK>") || !strings.Contains(got, "<OTHER>") || !strings.Contains(got, "<ERROR>") {
			t.Errorf("updated host: %s", got)
		}
		s.end()
		s.open()
		time.Sleep(time.Minute)
		log, err := os.ReadFile(s.log)
		if err != nil || strings.Count(string(log), "hook host-error: started") != 1 {
			t.Errorf("%v: %s", err, log)
		}
		s.call("one.hook.delete", 0)
		if got := s.call("one.hook.info", 0); got != "Error getting hook [0]." {
			t.Errorf("deleted hook: %s", got)
		}
	})
}

func TestHostStatus(t *testing.T) {
	inSite(t, []string{"a"}, func(s *site) {
		for _, c := range []struct {
			status int
			want   string
		}{{1, "<STATE>4</STATE>"}, {0, "<STATE>2</STATE>"}, {2, "<STATE>8</STATE>"}, {0, "<STATE>2</STATE>"}} {
			s.call("one.host.status", 0, c.status)
			time.Sleep(2 * monitorInterval)
			if got := s.call("one.host.info", 0); !strings.Contains(got, c.want) {
				t.Errorf("status %d: %s", c.status, got)
			}
		}
		if got := s.call("one.host.status", 0, 9); got != "Wrong status code" {
			t.Errorf("wrong status: %s", got)
		}
	})
}
