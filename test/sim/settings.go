package sim

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/keepone-ha/keepone/pkg/core"
)

// Shape is how a cluster is built. It is drawn from a seed, or read from a script.
type Shape struct {
	Seed      uint64 // of all that chance decides within the run; 0: chance is off, see World.between
	Nodes     int
	Witness   bool // the last node only votes
	Services  int  // that the cluster document has at some time
	Listed    int  // of them: in the first document; 0: all
	Policy    string
	Converged bool // Ceph's mons and OSDs live on the nodes
	Manager   core.Manager
	Scripted  bool   // Pacemaker leaves the services to the script
	One       bool   // a service is one resource of Pacemaker's, not a promotable clone and a group
	OwnRing   bool   // corosync has links of its own
	SpareVMs  bool   // the fence device has spare_vms, and no-quorum-policy is freeze
	Watchdog  bool   // every guard pets one
	PowerOn   bool   // keepone switches on what it powered off
	LUN       bool   // the volumes are on LUNs
	NoAbort   bool   // their target has only the plain PREEMPT, as tgt
	Plans     bool   // rolls and batteries
	Devices   string // that cut the power of a machine, such as onlyOutlets
	WakeOnLAN bool   // every node has an address for Wake-on-LAN
	PowerOffs int    // how many nodes may be powered off within an hour; 0: the default
	Hosts     int    // KVM hosts without keepone
	Guests    int    // virtual machines on each node and host
	Prefer    [mostServices]string

	Level           int // of the cluster; 0: the newest
	NoStorageFence  bool
	Share           bool // the services have a writable share
	OutsideDatabase bool // their databases are on another machine
	Mirrored        bool // another site watches the disks of the VMs
	HostsOnUPS      bool // the UPS feeds the standalone hosts too
	GuestsAfter     int  // seconds; 0: the default
	NoFailure       bool // no machine fails, so none may be harmed
}

func (s Shape) level() int { return cmp.Or(s.Level, core.Level) }

const mostServices = 3

// setting is a line of a script that describes the cluster.
type setting struct {
	name  string
	old   string // its name in scenarios of earlier versions
	args  string
	help  string
	read  func(s *Shape, args []string) error
	write func(s Shape) []string // the arguments of its lines
}

// settings are all such lines, in the order in which a script has them.
var settings = []setting{
	{
		name: "seed", args: "N", help: "Delays and chances are drawn by this seed. Without it each delay has one fixed value",
		read: func(s *Shape, args []string) (err error) {
			if len(args) != 1 {
				return errors.New("want a number")
			}
			s.Seed, err = strconv.ParseUint(args[0], 10, 64)
			return err
		},
		write: func(s Shape) []string { return given(s.Seed > 0, strconv.FormatUint(s.Seed, 10)) },
	},
	{
		name: "nodes", args: "N", help: "Number of nodes: n1, n2 and so on. 3 if not given",
		read:  func(s *Shape, args []string) error { return number(&s.Nodes, 1, 15, args) },
		write: func(s Shape) []string { return given(true, strconv.Itoa(s.Nodes)) },
	},
	toggle("witness", "", "The last node only votes", func(s *Shape) *bool { return &s.Witness }),
	{
		name: "services", args: "SERVICE...", help: "The services: `one`, `two` and `three`, in this order. `one` if not given",
		read: func(s *Shape, args []string) error {
			if len(args) == 1 && number(&s.Services, 1, mostServices, args) == nil {
				return nil
			}
			s.Services = len(args)
			return inOrder(args)
		},
		write: func(s Shape) []string { return given(true, serviceList(s.listed())) },
	},
	{
		name: "prefer", args: "SERVICE NODE", help: "The service starts on this node if it can. Another such line names the next best node",
		read: func(s *Shape, args []string) error {
			if len(args) != 2 || serviceNumber(args[0]) < 0 || !isNode(args[1]) {
				return errors.New("want a service and a node")
			}
			i := serviceNumber(args[0])
			s.Prefer[i] = strings.TrimSpace(s.Prefer[i] + " " + args[1])
			return nil
		},
		write: func(s Shape) (lines []string) {
			for i, nodes := range s.Prefer {
				for _, n := range strings.Fields(nodes) {
					lines = append(lines, fmt.Sprintf("%s %s", service(i), n))
				}
			}
			return lines
		},
	},
	{
		name: "policy", args: "POLICY", help: "Which proofs of a fence count: " + policyNames,
		read: func(s *Shape, args []string) error {
			if len(args) == 1 && args[0] == "bmc" {
				args[0] = "bmc-only" // its name in scenarios of earlier versions
			}
			if len(args) != 1 || policies[args[0]].Require == "" {
				return errors.New("want one of " + policyNames)
			}
			s.Policy = args[0]
			return nil
		},
		write: func(s Shape) []string { return given(true, s.Policy) },
	},
	{
		name: "power-offs", args: "N", help: "How many nodes keepone may power off within an hour",
		read:  func(s *Shape, args []string) error { return number(&s.PowerOffs, 1, 100, args) },
		write: func(s Shape) []string { return given(s.PowerOffs > 0, strconv.Itoa(s.PowerOffs)) },
	},
	{
		name: "hosts", args: "N", help: "KVM hosts that do not run keepone: h1, h2 and so on. `one` is their front-end",
		read:  func(s *Shape, args []string) error { return number(&s.Hosts, 1, 15, args) },
		write: func(s Shape) []string { return given(s.Hosts > 0, strconv.Itoa(s.Hosts)) },
	},
	{
		name: "guests", args: "N", help: "Virtual machines on each node and host: vm0, vm1 and so on. keepone restarts them, and hosts have a guard. A machine has room for three times as many",
		read:  func(s *Shape, args []string) error { return number(&s.Guests, 1, 100, args) },
		write: func(s Shape) []string { return given(s.Guests > 0, strconv.Itoa(s.Guests)) },
	},
	{
		name: "guests-after", args: "SECONDS", help: "The cluster document has this `guests_after`",
		read:  func(s *Shape, args []string) error { return number(&s.GuestsAfter, 5, 3600, args) },
		write: func(s Shape) []string { return given(s.GuestsAfter > 0, strconv.Itoa(s.GuestsAfter)) },
	},
	toggle("no-failure", "", "No machine fails, so a power-off, a reset, a storage fence or a destroyed VM breaks I10", func(s *Shape) *bool { return &s.NoFailure }),
	toggle("mirrored", "", "With `guests`: rbd-mirror of another site watches each disk", func(s *Shape) *bool { return &s.Mirrored }),
	toggle("hosts-on-ups", "", "With `plans`: the UPS feeds the standalone hosts too, and their firmware does not boot", func(s *Shape) *bool { return &s.HostsOnUPS }),
	toggle("no-storage-fence", "", "With `guests`: the cluster document has `storage_fence = false`", func(s *Shape) *bool { return &s.NoStorageFence }),
	{
		name: "level", args: "N", help: "The cluster has this level, as before `keepone upgrade finalize`",
		read:  func(s *Shape, args []string) error { return number(&s.Level, core.OldestLevel, core.Level, args) },
		write: func(s Shape) []string { return given(s.Level > 0, strconv.Itoa(s.Level)) },
	},
	{
		name: "devices", args: bmcAndOutlets + "|" + onlyOutlets, help: "Each machine has two outlets as a level of fence devices, after its BMC or without one",
		read: func(s *Shape, args []string) error {
			if len(args) != 1 || (args[0] != bmcAndOutlets && args[0] != onlyOutlets) {
				return fmt.Errorf("want %s or %s", bmcAndOutlets, onlyOutlets)
			}
			s.Devices = args[0]
			return nil
		},
		write: func(s Shape) []string { return given(s.Devices != onlyBMC, s.Devices) },
	},
	toggle("wake-on-lan", "", "A packet starts a node that has shut down", func(s *Shape) *bool { return &s.WakeOnLAN }),
	toggle("power-on", "", "keepone switches nodes on again that it powered off", func(s *Shape) *bool { return &s.PowerOn }),
	toggle("lun", "", "The volumes are thin volumes on LUNs, with two paths from each node. `ceph-away` and `ceph-slow` are then faults of their target", func(s *Shape) *bool { return &s.LUN }),
	toggle("plain-preempt", "", "With `lun`: the target has no PREEMPT AND ABORT, so it gives no `storage` proof", func(s *Shape) *bool { return &s.NoAbort }),
	toggle("plans", "", "The nodes take rolls, and have a UPS. On battery all but n1 may sleep after 20 s", func(s *Shape) *bool { return &s.Plans }),
	toggle("watchdog", "", "Every node has a watchdog of 10 s", func(s *Shape) *bool { return &s.Watchdog }),
	toggle("share", "", "The services have a writable share", func(s *Shape) *bool { return &s.Share }),
	toggle("outside-database", "", "The databases of the services are on another machine", func(s *Shape) *bool { return &s.OutsideDatabase }),
	toggle("converged", "", "Ceph runs on the nodes of the cluster", func(s *Shape) *bool { return &s.Converged }),
	{
		name: "manager", args: "pacemaker|script", old: "pacemaker",
		help: "`pacemaker`: Pacemaker orders the services. `script`: the script does it, by the commands of a cluster manager below",
		read: func(s *Shape, args []string) error {
			s.Manager = core.ManagerPacemaker
			switch {
			case len(args) == 0 || len(args) == 1 && args[0] == "pacemaker":
			case len(args) == 1 && args[0] == "script":
				s.Scripted = true
			default:
				return errors.New("want pacemaker or script")
			}
			return nil
		},
		write: func(s Shape) []string {
			if s.Scripted {
				return []string{"script"}
			}
			return given(s.Manager == core.ManagerPacemaker, "pacemaker")
		},
	},
	toggle("one-resource", "one", "Pacemaker has one resource for each service, not a promotable volume and a group", func(s *Shape) *bool { return &s.One }),
	toggle("spare-vms", "", "Pacemaker has `spare_vms=1` and `no-quorum-policy=freeze`, as the setup recommends", func(s *Shape) *bool { return &s.SpareVMs }),
	toggle("own-ring", "", "Corosync has links of its own", func(s *Shape) *bool { return &s.OwnRing }),
}

const policyNames = "`default`, `bmc-only`, `storage`, `both`, `strict`, `careful`"

func given(is bool, args string) []string {
	if !is {
		return nil
	}
	return []string{args}
}

func toggle(name, old, help string, of func(*Shape) *bool) setting {
	return setting{
		name: name, old: old, help: help,
		read: func(s *Shape, args []string) error {
			if len(args) > 0 {
				return errors.New("want nothing more")
			}
			*of(s) = true
			return nil
		},
		write: func(s Shape) []string { return given(*of(&s), "") },
	}
}

func number(n *int, least, most int, args []string) error {
	if len(args) != 1 {
		return errors.New("want a number")
	}
	v, err := strconv.Atoi(args[0])
	if err != nil || v < least || v > most {
		return fmt.Errorf("want a number from %d to %d", least, most)
	}
	*n = v
	return nil
}

// inOrder returns an error if the names are not those of the first services.
func inOrder(names []string) error {
	for i, name := range names {
		if serviceNumber(name) != i {
			return errors.New("want `one`, `two` and `three`, in this order")
		}
	}
	if len(names) == 0 {
		return errors.New("want a service")
	}
	return nil
}

// listed is how many services the first cluster document has.
func (s Shape) listed() int {
	if s.Listed > 0 {
		return s.Listed
	}
	return s.Services
}

func serviceList(n int) string {
	names := make([]string, n)
	for i := range names {
		names[i] = string(service(i))
	}
	return strings.Join(names, " ")
}

// addServices counts the services that a later document of the script adds.
func (p *Plan) addServices() {
	most := p.Shape.Services
	for _, e := range p.Episodes {
		for _, a := range e.Acts {
			if a.Command == setServices {
				most = max(most, len(strings.Fields(a.Value)))
			}
		}
	}
	if most > p.Shape.Services {
		p.Shape.Listed, p.Shape.Services = p.Shape.Services, most
	}
}
