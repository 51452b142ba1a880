package vmpower

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/admin/requests/requeststest"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/driver/oned/onedtest"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/access"
	"github.com/keepone-ha/keepone/pkg/opennebula/access/accesstest"
)

// stopRig has the hosts n1, which is lost, n2, n3 and kvm1. n2 leads, and runs the front-end.
type stopRig struct {
	t       *testing.T
	server  *Server
	cluster *accesstest.Cluster
	cloud   *accesstest.Oned

	mu sync.Mutex
	// domains has for each host "paused" or the outcome of each request, by the ID of the VM. Other hosts do not respond.
	domains     map[string]map[int]string
	daemonHangs bool // on n3
	sent        []string
}

func newStopRig(t *testing.T) *stopRig {
	s, cluster, cloud := newCloud(t, "")
	accesstest.AddLostHost(cluster, cloud)
	r := &stopRig{t: t, server: s, cluster: cluster, cloud: cloud, domains: map[string]map[int]string{"n2": {}, "n3": {}, "kvm1": {}}}
	cloud.Host(4).Dead, cloud.Host(4).State = false, oned.HostMonitored
	s.OwnView = func(core.State) core.View { return cluster.Facts(t.Context()).View }
	s.FrontEnds.Run = func(_ context.Context, _ core.ServiceName, _ oned.User, argv []string, _ io.Reader) (int, string, error) {
		out, err := r.virsh(argv[len(argv)-2], "ssh ", argv[len(argv)-1])
		if err != nil {
			return 255, err.Error(), nil
		}
		return 0, string(out), nil
	}
	n3 := newServer(&access.Daemon{Server: &requests.Server{Node: "n3", Cluster: cluster, Log: slog.New(slog.DiscardHandler), Go: s.Go}})
	nodes := map[core.NodeName]*Server{"n2": s, "n3": n3}
	for name, node := range nodes {
		node.Hypervisor = func(_ context.Context, argv ...string) ([]byte, error) {
			return r.virsh(string(name), "", argv[len(argv)-1])
		}
	}
	s.Call = func(ctx context.Context, node core.NodeName, method string, in, out any) error {
		if nodes[node] == nil || (node == "n3" && r.daemonHangs) {
			return errors.New("no route")
		}
		return requeststest.CallItself(nodes[node].ServeHolder)(ctx, node, method, in, out)
	}
	return r
}

var stopCommand = regexp.MustCompile(`(?s)ask (shutdown|destroy) .*for name in ([^;]*);`)

func (r *stopRig) virsh(host, way, script string) ([]byte, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	domains, responds := r.domains[host]
	if !responds {
		return nil, errors.New("connection refused")
	}
	var paused, all, outcomes string
	for vm, outcome := range domains {
		if outcome == "paused" {
			paused += fmt.Sprintf("one-%d\n", vm)
		}
		all += fmt.Sprintf("one-%d\n", vm)
		outcomes += fmt.Sprintf("one-%d %s\n", vm, outcome)
	}
	command := stopCommand.FindStringSubmatch(script)
	if command == nil {
		return []byte(paused + "keepone-paused\n" + all), nil
	}
	if r.row().IsEmpty() {
		r.t.Errorf("%s gets a request, and no VM is recorded", host)
	}
	r.sent = append(r.sent, fmt.Sprintf("%s%s %s %s", way, host, command[1], command[2]))
	return []byte(outcomes), nil
}

// add adds a VM to OpenNebula, and with an outcome also to libvirt.
func (r *stopRig) add(host, lcm int, outcome string) *accesstest.VM {
	vm := r.cloud.Add(host, lcm)
	if outcome != "" {
		r.domains[r.cloud.Host(host).Name][vm.ID] = outcome
	}
	return vm
}

func (r *stopRig) row() opennebula.Stopped {
	state := r.cluster.State()
	return opennebula.StoppedOf(&state, "one")
}

// round makes a round after a pause. It checks the requests, and the fields of the result that are not empty.
func (r *stopRig) round(pause time.Duration, ask opennebula.StopVMs, sent, result string) {
	r.t.Helper()
	time.Sleep(pause)
	found, err := r.server.stopVMs(r.t.Context(), accesstest.Root, ask, nil)
	r.mu.Lock()
	defer r.mu.Unlock()
	slices.Sort(r.sent)
	if got := strings.Join(append(r.sent, r.cloud.Taken()...), "; "); got != sent || err != nil {
		r.t.Errorf("sent %q, %v\nwant %q", got, err, sent)
	}
	r.sent = nil
	got := regexp.MustCompile(`\w+:\[\] ?`).ReplaceAllString(fmt.Sprintf("%+v", found), "")
	if got = strings.Trim(got, "{} "); got != result {
		r.t.Errorf("found %q\nwant  %q", got, result)
	}
}

func (r *stopRig) wantRecorded(want string) {
	r.t.Helper()
	row := r.row()
	if got := fmt.Sprint(row.VMs, row.OnNodes, row.ByOpenNebula, row.Doubtful); got != want || row.Due != 0 {
		r.t.Errorf("recorded %s, want %s. Due: %v", got, want, row.Due)
	}
}

var gently, hard = opennebula.StopVMs{}, opennebula.StopVMs{Hard: true}

const running = oned.LCMRunning

func TestShutdownRequestsAreRepeatedUntilThePowerOff(t *testing.T) {
	accesstest.InBubble(t, "", func(t *testing.T) {
		r := newStopRig(t)
		r.add(2, running, "accepted").Lock = oned.LockUse
		r.add(3, running, "failed")
		r.add(4, running, "accepted")
		const all = "Running:[1 2 3]"
		r.round(0, gently, "n2 shutdown one-1; n3 shutdown one-2; ssh kvm1 shutdown one-3", all)
		r.wantRecorded("[1 2 3] map[] [] []")
		since := r.row().Since
		r.round(time.Second, gently, "", all)
		r.round(retryShutdownAfter, gently, "n3 shutdown one-2", all)
		delete(r.domains["n3"], 2)
		r.round(repeatShutdownAfter, gently, "n2 shutdown one-1; ssh kvm1 shutdown one-3", "Running:[1 3]")
		if r.row().Since != since {
			t.Error("a round without a new VM has changed the row")
		}
		delete(r.domains["kvm1"], 3)
		r.add(3, running, "accepted")
		r.round(0, hard, "n2 destroy one-1; n3 shutdown one-4", "Running:[1 4] PoweredOff:[1]")
		delete(r.domains["n2"], 1)
		r.round(leastShutdownTime, hard, "n3 destroy one-4", "Running:[4] PoweredOff:[1 4]")
		r.round(0, opennebula.StopVMs{Began: 1}, "n3 shutdown one-4", "Running:[4]")
	})
}

func TestVMThatIsStartedAgainGetsANewShutdownRequest(t *testing.T) {
	accesstest.InBubble(t, "with libvirt", func(t *testing.T) {
		r := newStopRig(t)
		r.add(2, running, "accepted")
		r.add(3, running, "accepted")
		r.round(0, gently, "n2 shutdown one-1; n3 shutdown one-2", "Running:[1 2]")
		delete(r.domains["n2"], 1)
		n3 := r.domains["n3"]
		delete(r.domains, "n3") // a host that does not respond may still run its VM
		r.round(leastShutdownTime, gently, "", "AwaitedHosts:[n3]")
		r.domains["n2"][1] = "accepted"
		r.domains["n3"] = n3
		r.round(0, hard, "n2 shutdown one-1; ssh n3 destroy one-2", "Running:[1 2] PoweredOff:[2]")
		delete(n3, 2)
		r.round(leastShutdownTime, hard, "n2 destroy one-1", "Running:[1] PoweredOff:[1 2]")
	})
	accesstest.InBubble(t, "a container", func(t *testing.T) {
		r := newStopRig(t)
		r.cloud.Host(3).Driver = "lxc"
		vm := r.add(3, running, "")
		active := vm.State
		r.round(0, gently, "vm.action poweroff 1", "Running:[1]")
		vm.Rest(oned.StatePoweroff)
		r.round(leastShutdownTime, gently, "", "")
		vm.State, vm.LCM = active, running
		r.round(0, hard, "vm.action poweroff 1", "Running:[1]")
	})
}

func TestUndeliveredShutdownRequestDoesNotCount(t *testing.T) {
	for name, fail := range map[string]func(*stopRig) error{
		"the quorum is lost": func(*stopRig) error { return errors.New("no leader") },
		"the node is cut off after its listing": func(r *stopRig) error {
			r.daemonHangs = true
			return nil
		},
	} {
		accesstest.InBubble(t, name, func(t *testing.T) {
			r := newStopRig(t)
			r.add(3, running, "accepted")
			isBroken := true
			accesstest.Intercept(r.server.Daemon, r.cloud, func(step string) error {
				if step == "core.SetRow" && isBroken {
					return fail(r)
				}
				return nil
			})
			if _, err := r.server.stopVMs(t.Context(), accesstest.Root, gently, nil); len(r.sent) > 0 {
				t.Fatalf("sent %q, %v", r.sent, err)
			}
			isBroken = false
			r.daemonHangs = false
			r.round(time.Minute, hard, "n3 shutdown one-1", "Running:[1]")
			r.round(leastShutdownTime, hard, "n3 destroy one-1", "Running:[1] PoweredOff:[1]")
		})
	}
}

func TestRefusedShutdownRequestCountsOnlyAfterTheDeadline(t *testing.T) {
	accesstest.InBubble(t, "", func(t *testing.T) {
		r := newStopRig(t)
		r.add(3, running, "failed")
		r.round(0, gently, "n3 shutdown one-1", "Running:[1]")
		r.round(time.Minute, hard, "n3 shutdown one-1", "Running:[1]")
		r.round(leastShutdownTime, hard, "n3 destroy one-1", "Running:[1]")
	})
}

// OpenNebula lists a VM as migrating for good if a failover has ended its driver.
func TestVMWhoseMigrationNeverEndsIsAskedToShutDown(t *testing.T) {
	accesstest.InBubble(t, "", func(t *testing.T) {
		const migrate = 4
		r := newStopRig(t)
		r.add(3, migrate, "accepted")
		r.round(0, gently, "", "Running:[1]")
		r.round(driverPatience, gently, "n3 shutdown one-1", "Running:[1]")
	})
}

func TestShutdownOfAVMInEachState(t *testing.T) {
	const recorded, notRecorded = "[1] map[] [] []", "[] map[] [] []"
	for name, c := range map[string]struct {
		lcm                    int
		domain                 string
		sent, result, recorded string
		isAskedLater           bool // when its time is over
	}{
		"it migrates":               {onedtest.LCMMigrate, "accepted", "", "Running:[1]", recorded, true},
		"its memory is being saved": {onedtest.LCMSaveSuspend, "paused", "", "Running:[1]", recorded, false},
		"it is paused":              {oned.LCMUnknown, "paused", "", "", notRecorded, false},
		"it boots":                  {oned.LCMBoot, "", "", "Running:[1]", recorded, false},
		"its boot has failed":       {onedtest.LCMBootFailure, "", "", "", notRecorded, false},
		"its guest has shut down":   {running, "", "", "", notRecorded, false},
	} {
		accesstest.InBubble(t, name, func(t *testing.T) {
			r := newStopRig(t)
			r.add(3, c.lcm, c.domain)
			r.round(0, gently, c.sent, c.result)
			r.wantRecorded(c.recorded)
			if c.isAskedLater {
				r.round(time.Minute, hard, "n3 shutdown one-1", "Running:[1]")
			} else {
				r.round(time.Minute, hard, "", "")
			}
		})
	}
}

func TestOpenNebulaShutsDownWhatLibvirtCannot(t *testing.T) {
	for name, prepare := range map[string]func(*stopRig) *accesstest.VM{
		"a TPM": func(r *stopRig) *accesstest.VM {
			vm := r.add(3, running, "tpm")
			r.round(0, gently, "n3 shutdown one-1", "Running:[1]")
			return vm
		},
		"a container": func(r *stopRig) *accesstest.VM {
			r.cloud.Host(3).Driver = "lxc"
			vm := r.add(3, running, "")
			r.add(3, onedtest.LCMShutdownPoweroff, "") // by its user
			return vm
		},
	} {
		accesstest.InBubble(t, name, func(t *testing.T) {
			r := newStopRig(t)
			vm := prepare(r)
			r.round(0, gently, "vm.action poweroff 1", "Running:[1]")
			r.wantRecorded("[1] map[] [1] []")
			if vm.LCM != onedtest.LCMShutdownPoweroff {
				t.Fatalf("OpenNebula has not accepted the request: the VM has the state %d", vm.LCM)
			}
			r.round(time.Minute, gently, "", "Running:[1]")
			r.round(0, hard, "vm.action poweroff-hard 1", "Running:[1] PoweredOff:[1]")
			r.round(time.Second, hard, "", "Running:[1] PoweredOff:[1]")
		})
	}
}

func TestShutdownWithoutTheFrontEnd(t *testing.T) {
	const absent = "AbsentFrontEnds:[one] WithTPM:[2]"
	for name, c := range map[string]struct {
		change func(*stopRig)
		result string
	}{
		"it hangs":          {func(r *stopRig) { r.cloud.Mute = true }, "AwaitedFrontEnds:[one]"},
		"it is stopped":     {func(r *stopRig) { r.cluster.ChangeService(func(s *core.Service) { s.Stopped = true }) }, absent},
		"its node is lost":  {func(r *stopRig) { r.cluster.MoveTo("n1") }, absent},
		"its node rebooted": {func(r *stopRig) { r.cluster.ChangeService(func(s *core.Service) { s.Grant.BootID = "old" }) }, absent},
	} {
		accesstest.InBubble(t, name, func(t *testing.T) {
			r := newStopRig(t)
			r.add(2, running, "accepted")
			r.add(3, running, "tpm")
			r.add(4, running, "accepted")
			c.change(r)
			began := time.Now()
			found, err := r.server.stopVMs(t.Context(), accesstest.Root, gently, nil)
			if len(r.sent) != 2 || fmt.Sprint(found.Running) != "[1 2]" || time.Since(began) > firstListingTimeout || err != nil {
				t.Errorf("sent %q within %s: %+v, %v", r.sent, time.Since(began), found, err)
			}
			r.sent = nil
			r.wantRecorded("[] map[n2:[1] n3:[2]] [] []")
			delete(r.domains["n2"], 1)
			r.round(0, gently, "", c.result)
			r.round(0, hard, "", absent)
			time.Sleep(listingTimeout) // the holder still waits for oned
		})
	}
}

func TestShutdownWithAHostThatDoesNotRespond(t *testing.T) {
	accesstest.InBubble(t, "the restart is not used", func(t *testing.T) {
		r := newStopRig(t)
		r.add(1, running, "")
		r.round(0, gently, "", "AwaitedHosts:[n1]")
		r.round(hostPatience, gently, "", "SilentHosts:[n1]")
		r.wantRecorded("[1] map[] [] []")
	})
	accesstest.InBubble(t, "the restart handles its loss", func(t *testing.T) {
		r := newStopRig(t)
		accesstest.PutRow(t, r.server.Daemon, opennebula.Setups, "one", opennebula.Setup{})
		r.cluster.Change(func(state *core.State) { accesstest.Fenced(state, "n1", state.Now) })
		r.add(1, running, "")
		r.add(4, running, "")
		delete(r.domains, "kvm1") // it has no guard
		r.round(0, gently, "", "AwaitedHosts:[kvm1] SilentHosts:[n1]")
		r.wantRecorded("[2] map[] [] []")
	})
	accesstest.InBubble(t, "only its keeponed hangs", func(t *testing.T) {
		r := newStopRig(t)
		r.add(3, running, "accepted")
		r.daemonHangs = true
		r.round(0, gently, "", "AwaitedHosts:[n3]")
		r.round(time.Second, gently, "ssh n3 shutdown one-1", "Running:[1]")
	})
}

// Another OpenNebula may use a node that is not a host of this one.
func TestShutdownLeavesTheVMsOfOtherClouds(t *testing.T) {
	accesstest.InBubble(t, "", func(t *testing.T) {
		r := newStopRig(t)
		r.cloud.Host(3).Name = "kvm3"
		r.domains["n3"][8] = "accepted"
		r.round(0, gently, "", "")
	})
}

func TestShedSelectsByPriorityAndHost(t *testing.T) {
	for name, c := range map[string]struct {
		shed         opennebula.Shed
		sent, result string
	}{
		"a node":                  {opennebula.Shed{Below: 1, Nodes: []core.NodeName{"n1", "n3"}}, "n3 shutdown one-2", "Running:[2]"},
		"the standalone hosts":    {opennebula.Shed{Below: 1, Standalone: true}, "ssh kvm1 shutdown one-3", "Running:[3]"},
		"the priority is not low": {opennebula.Shed{Nodes: []core.NodeName{"n3"}, Standalone: true}, "", ""},
	} {
		accesstest.InBubble(t, name, func(t *testing.T) {
			r := newStopRig(t)
			for host := 2; host <= 4; host++ {
				r.add(host, running, "accepted")
			}
			r.add(1, running, "")
			r.domains["n3"][9] = "accepted" // its priority is not known
			r.round(0, opennebula.StopVMs{Shed: &c.shed}, c.sent, c.result)
		})
	}
}

func TestShedNeedsNoGroupsWithoutTenants(t *testing.T) {
	accesstest.InBubble(t, "", func(t *testing.T) {
		r := newStopRig(t)
		r.cloud.Groups = "<GROUP>" // it can't be parsed
		r.add(3, running, "accepted")
		r.round(0, opennebula.StopVMs{Shed: &opennebula.Shed{Below: 1, Nodes: []core.NodeName{"n3"}}}, "n3 shutdown one-1", "Running:[1]")
	})
}

func TestShedUsesThePriorityOfATenantsGroup(t *testing.T) {
	const ranked, unranked = 100, 101
	for name, c := range map[string]struct {
		tenant, priority int
		isShed           bool
	}{
		"oneadmin's VM with a high priority": {oned.NoTenant, 9, false},
		"a tenant's VM with a high priority": {unranked, 9, true},
		"a VM of a group with a high rank":   {ranked, 0, false},
		"such a VM that its owner gives up":  {ranked, -1, true},
	} {
		accesstest.InBubble(t, name, func(t *testing.T) {
			r := newStopRig(t)
			r.cloud.Groups = "<GROUP><ID>100</ID><TEMPLATE><KEEPONE_PRIORITY>9</KEEPONE_PRIORITY></TEMPLATE></GROUP>"
			vm := r.add(3, running, "accepted")
			vm.Tenant, vm.Needs.Priority = c.tenant, c.priority
			sent, result := "", ""
			if c.isShed {
				sent, result = "n3 shutdown one-1", "Running:[1]"
			}
			r.round(0, opennebula.StopVMs{Shed: &opennebula.Shed{Below: 5, Nodes: []core.NodeName{"n3"}}}, sent, result)
		})
	}
}

// I3: after a rollback VM 1 runs with other disks than its record has, and VM 3 was deleted. VM 7 is left from an earlier shutdown.
func TestShutdownAfterARollbackMarksDoubtfulVMs(t *testing.T) {
	accesstest.InBubble(t, "", func(t *testing.T) {
		r := newStopRig(t)
		r.add(3, running, "accepted")
		r.add(3, running, "accepted")
		r.add(3, oned.LCMBoot, "")
		accesstest.PutRow(t, r.server.Daemon, opennebula.StoppedVMs, "one", opennebula.Stopped{VMs: []int{7}, Due: 1})
		r.cluster.ChangeService(func(s *core.Service) { s.TurnedBack = core.TurnedBack{Cause: core.TurnRollback, At: 1, Compared: true} })
		accesstest.PutRow(t, r.server.Daemon, opennebula.UnconfirmedVMs, "one", opennebula.Unconfirmed{Turn: 1, VMs: []int{1, 3}})
		r.round(0, gently, "n3 shutdown one-1 one-2", "Running:[1 2]")
		r.round(0, gently, "", "Running:[1 2]")
		r.wantRecorded("[1 2 7] map[] [] [1 7]")
	})
}

// The comparison has confirmed VM 1, and is still pending.
func TestShutdownKeepsTheConfirmationOfAVM(t *testing.T) {
	accesstest.InBubble(t, "", func(t *testing.T) {
		r := newStopRig(t)
		for range 3 {
			r.add(3, running, "accepted")
		}
		r.cluster.ChangeService(func(s *core.Service) { s.TurnedBack = core.TurnedBack{Cause: core.TurnRollback, At: 1} })
		accesstest.PutRow(t, r.server.Daemon, opennebula.UnconfirmedVMs, "one", opennebula.Unconfirmed{Turn: 1})
		accesstest.PutRow(t, r.server.Daemon, opennebula.StoppedVMs, "one", opennebula.Stopped{VMs: []int{1, 2}, Doubtful: []int{2}, Turn: 1})
		r.round(0, gently, "n3 shutdown one-1 one-2 one-3", "Running:[1 2 3]")
		r.wantRecorded("[1 2 3] map[] [] [2 3]")
	})
}

func TestShutdownOfAnEarlierPlanStopsNoVM(t *testing.T) {
	accesstest.InBubble(t, "", func(t *testing.T) {
		r := newStopRig(t)
		r.add(3, running, "accepted")
		r.cluster.Change(func(state *core.State) {
			state.Tables = map[core.TableName]map[string]core.Row{"power": {"plan": {Version: 7}}}
		})
		basis := opennebula.RowVersion{Table: "power", Key: "plan", Version: 6}
		_, ofRound := r.server.stopVMs(t.Context(), accesstest.Root, opennebula.StopVMs{Basis: basis}, nil)
		_, ofNode := r.server.hypervisorHere(t.Context(), "", hypervisorOrder{ShutDown: []int{1}, Basis: basis}, nil)
		_, ofHolder := r.server.powerOffVMsHere(t.Context(), "", powerOffOrder{Service: "one", ShutDown: []int{1}, Basis: basis}, nil)
		for _, err := range []error{ofRound, ofNode, ofHolder} {
			if !accesstest.ErrorContains(err, "has changed") || len(r.sent) > 0 || !r.row().IsEmpty() {
				t.Errorf("%v, sent %q, recorded %+v", err, r.sent, r.row())
			}
		}
	})
}

// A host has four VMs whose starts failed weeks ago, and one that is to be started.
func TestFailedVMsTakeNoTurns(t *testing.T) {
	const most = 4
	var vms []oned.VM
	for id := range most {
		vms = append(vms, oned.VM{ID: id, State: oned.StateActive, LCM: onedtest.LCMBootFailure})
	}
	vms = append(vms, oned.VM{ID: most, State: oned.StatePoweroff})
	start := opennebula.SwitchVMs{Action: opennebula.Start, VMs: []int{0, 1, 2, 3, most}}
	if got := fmt.Sprint(switchOrders(vms, start, most)); got != "[4] [4]" {
		t.Errorf("due and open are %s", got)
	}
}
