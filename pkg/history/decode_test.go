package history

import (
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

const drillOf = "restore drill from /mnt/nas, requested by root on n1: "

// examples contains at least one reason for each form, as it is stored. The texts are spelled out on purpose:
// they must stay readable even if a constant in pkg/core changes.
var examples = map[core.EventKind]map[string]Record{
	core.EventNode: {
		"online: booted":                   {What: NodeBooted, State: core.NodeOnline},
		"down → online: heard":             {What: NodeHeard, State: core.NodeOnline},
		"fenced: bmc-off by n2: off twice": {What: NodeFenced, State: core.NodeFenced, Detail: "bmc-off by n2: off twice"},
		"online → suspect: silent for 0.7 s on every link, and its BMC reports off": {
			What: NodeChanged, State: core.NodeSuspect, Duration: 700 * time.Millisecond, Detail: "silent for 0.7 s on every link, and its BMC reports off",
		},
		"suspect → down: silent for 3s on every link": {What: NodeChanged, State: core.NodeDown, Duration: 3 * time.Second, Detail: "silent for 3s on every link"},
	},
	core.EventMember: {"joined": {What: MemberJoined}, "removed": {What: MemberRemoved}},
	core.EventFence: {
		"bmc-off: off twice":                       {What: ProofAdded, Detail: "off twice"},
		"fence requested: request of root":         {What: FenceRequested, Detail: "request of root"},
		"the fence is now for the whole node":      {What: FenceExtended},
		"fence is now for the whole node":          {What: FenceExtended},
		"fence failed in attempt 2: bmc: timeout":  {What: FenceFailed, Attempt: 2, Detail: "bmc: timeout"},
		"fence closed: the node is online again":   {What: FenceClosed, Detail: "the node is online again"},
		"fence moot: the node is online again":     {What: FenceClosed, Detail: "the node is online again"},
		"power-off ordered by n2: request of root": {What: PowerOffOrdered, Detail: "request of root"},
		"power-off ordered by n2":                  {What: PowerOffOrdered},
		"power-on ordered by root on n2":           {What: PowerOnOrdered, By: "root on n2", ByPerson: true},
		"the proof bmc-off was wrong, because the node still sends heartbeats. Check its BMC, then reboot the node": {What: ProofRefuted},
	},
	core.EventGrant: {"failover": {What: Granted, Cause: core.CauseFailover}, "start": {What: Granted, Cause: core.CauseStart}},
	core.EventFailed: {
		"stopped: its lease has ended":  {What: LeaseEnded},
		"stopped: this node shuts down": {What: StoppedForShutdown},
		"the container ended":           {What: FreeText, Detail: "the container ended"},
	},
	core.EventRelease: {
		"stopped by an operator":    {What: ReleasedByOperator, RequestKind: core.RequestStop},
		"switchover to n2":          {What: ReleasedByOperator},
		"its volume is rolled back": {What: ReleasedByOperator},
		"n1 is drained":             {What: ReleasedForDrain},
		"the cluster manager starts it on another node, and no container runs on n1": {What: ReleasedForManager},
		"its network is lost on n1: no carrier. n2 has the connection":               {What: ReleasedForNetwork, Detail: "no carrier. n2 has the connection"},
		"its storage clients were cut off":                                           {What: ReleasedForFailure},
		"it is paused, because the leader's acknowledgements do not reach n1":        {What: ReleasedForFailure},
		"the start did not finish in time":                                           {What: ReleasedForFailure},
		"start not answered within its bound":                                        {What: ReleasedForFailure},
		"the start on n1 failed":                                                     {What: ReleasedForFailure},
		"failed 3 times on n1 within 10m0s":                                          {What: ReleasedForFailure},
	},
	core.EventSwitchover: {"relocate: answers on n2": {What: SwitchedOver, Cause: core.CauseRelocate}},
	core.EventFailover: {
		"n1 was fenced; answers on n2":                      {What: FailoverAfterFence},
		"n1 has rebooted; answers on n2":                    {What: FailoverAfterReboot},
		"n1 stopped it when its lease ended; answers on n2": {What: FailoverAfterLease},
	},
	core.EventOutage: {
		"users waited 1m27s: no leader; answers on n2": {What: QuorumRestored, Duration: 87 * time.Second, Detail: "no leader"},
		"paused for 45s: no leader; continues on n2":   {What: PauseEnded, Duration: 45 * time.Second, Detail: "no leader"},
	},
	core.EventRequest: {
		"stop requested by root on n1":                  {What: RequestMade, RequestKind: core.RequestStop, By: "root on n1", ByPerson: true},
		"stop asked by root on n1":                      {What: RequestMade, RequestKind: core.RequestStop, By: "root on n1", ByPerson: true},
		"failover requested by root on n1, as a drill":  {What: RequestMade, RequestKind: core.RequestFailover, By: "root on n1", ByPerson: true, Drill: true},
		"fence requested by fence_keepone":              {What: RequestMade, RequestKind: core.RequestFence, By: "fence_keepone"},
		"fence requested by fence_keepone (root on n2)": {What: RequestMade, RequestKind: core.RequestFence, By: "fence_keepone (root on n2)"},
		"drain refused: no other node":                  {What: RequestAnswered, RequestKind: core.RequestDrain, RequestState: core.RequestRefused, Detail: "no other node"},
	},
	core.EventMaintenance: {
		"on for 1h0m0s, by root on n1": {What: MaintenanceOn, Duration: time.Hour, By: "root on n1", ByPerson: true},
		"off":                          {What: MaintenanceOff},
	},
	core.EventProblem: {
		"its BMC can't be used to fence it: n2: timeout": {What: BMCUnusable, Detail: "n2: timeout"},
		"could not take it now: no keyring":              {What: StorageUnusable, Detail: "no keyring"},
		"no node could take it now: the pool is full":    {What: StorageUnusable, Detail: "the pool is full"},
		"its network is lost there: no carrier":          {What: NetworkLost, Detail: "no carrier"},
	},
	core.EventResolved: {
		"its BMC can be used again":    {What: BMCUsable},
		"could take it again":          {What: StorageUsable},
		"it could be taken over again": {What: StorageUsable},
		"its network is back there":    {What: NetworkRestored},
	},
	core.EventBackup: {"its backup failed: no space": {What: BackupFailed, Detail: "no space"}, "its backups work again": {What: BackupWorks}},
	core.EventVolume: {
		drillOf + "passed with the backup of 2026-01-01T03:00:00Z": {What: RestoreDrillPassed, By: "root on n1", ByPerson: true},
		drillOf + "passed with the backup of 2026-01-01T03:00:00Z; the restored volume is not removed: busy": {
			What: RestoreDrillPassed, By: "root on n1", ByPerson: true, Detail: "busy",
		},
		drillOf + "not done: no space":  {What: RestoreDrillFailed, By: "root on n1", ByPerson: true, Detail: "not done: no space"},
		"restore drill from /mnt/a/b/…": {What: RestoreDrillFailed},
		"its volume has no cache: gone": {What: FreeText, Detail: "its volume has no cache: gone"},
	},
	core.EventRepair: {
		"onevm resume 7,9: VMs a, b on n1 were UNKNOWN": {What: RepairOrdered, command: "onevm resume 7,9", Detail: "VMs a, b on n1 were UNKNOWN"},
		"host n1 is disabled: see the status":           {What: FreeText, Detail: "host n1 is disabled: see the status"},
	},
	core.EventVMs: {
		"2 VMs of n1 run again on kvm1.example.org and n3 after 9 s":                    {What: VMsRunAgain, VMs: 2},
		"1 VM of n1 runs again on n2 after 9 s, 1 waits for capacity. db: no host fits": {What: VMsStillDown, VMs: 1, Detail: "db: no host fits"},
		"n1 is not back in use in OpenNebula. It refuses. Enable it":                    {What: VMsStillDown, Detail: "It refuses. Enable it"},
		"n1 stays disabled in OpenNebula. It refuses":                                   {What: VMsStillDown, Detail: "It refuses"},
		"n1 stays disabled in OpenNebula":                                               {What: VMsRunAgain},
		"no VM of n1 waits for a restart any more":                                      {What: VMsRunAgain},
		"n1 is heard again without a reboot, and its VMs were not touched":              {What: VMsUntouched},
	},
	core.EventCrash: {"VM db crashed on n2, and keepone has restarted it": {What: VMsCrashed}},
	core.EventRoll: {
		"the roll has moved the front-end off n1 while it was busy: VM db was in PROLOG": {What: RollInterrupts, Detail: "VM db was in PROLOG"},

		"a roll begins: reboot on 3 nodes, by root":              {What: RollBegun, Detail: "reboot on 3 nodes, by root"},
		"n1 is rolled: 1 of 3":                                   {What: RollNodeDone, Detail: "1 of 3"},
		"n1 has VMs that can't migrate: the roll shuts down db":  {What: RollStopsVMs, Detail: "the roll shuts down db"},
		"the roll does not start VM 7, because of that. See why": {What: RollSkipsVMs, Detail: "See why"},
		"the roll has halted at n2: exit code 1":                 {What: RollHalted, Detail: "exit code 1"},
		"the roll is resumed by root, without a start of VM 7":   {What: RollResumed},
		"the roll is being stopped by root":                      {What: RollStopOrdered, By: "root", ByPerson: true},
		"the roll is being stopped: n1 reboots":                  {What: RollStopOrdered, Detail: "n1 reboots"},
		"the roll was stopped by root after 1 of 3 nodes":        {What: RollStopped, By: "root", ByPerson: true},
		"the roll was stopped by root after 1 of 3 nodes. Run x": {What: RollStopped, By: "root", ByPerson: true, Detail: "Run x"},
		"the roll is complete: reboot on 3 nodes":                {What: RollComplete, Detail: "reboot on 3 nodes"},
	},
	core.EventPower: {
		"on battery: ups has lost its mains":                    {What: OnBattery, Detail: "ups has lost its mains"},
		"the battery is low: the cluster stops":                 {What: BatteryLow, Detail: "the cluster stops"},
		"power is back: the stop is taken back":                 {What: PowerRestored, Detail: "the stop is taken back"},
		"n3 goes to sleep to save the battery":                  {What: NodeSleeps},
		"n3 is in use again":                                    {What: NodeAwake},
		"n3 is down: it has not come back":                      {What: NodeNotAwake, Detail: "it has not come back"},
		"the cluster stops in order: requested by root":         {What: ShutdownOrdered, Detail: "requested by root"},
		"a drill of the orderly stop begins: requested by root": {What: ShutdownOrdered, Drill: true, Detail: "requested by root"},
		"the cluster starts: requested by root":                 {What: StartOrdered, Detail: "requested by root"},
		"the cluster is running again: it was stopped":          {What: ShutdownFinished, Detail: "it was stopped"},
		"the cluster runs again: it was dark":                   {What: ShutdownFinished, Detail: "it was dark"},
		"the cluster has started only in part: one is down":     {What: ShutdownFinished, Incomplete: true, Detail: "one is down"},
		"the drill of the orderly stop is complete: 2 min":      {What: ShutdownFinished, Detail: "2 min"},
	},
}

func example(kind core.EventKind, reason string) core.Event {
	return core.Event{Kind: kind, Node: "n1", Proof: core.ProofBMCOff, Reason: reason}
}

func TestDecode(t *testing.T) {
	for kind, reasons := range examples {
		for reason, want := range reasons {
			got := Decode(example(kind, reason))
			want.Event = got.Event
			want.Summary = got.Summary // see TestSummary
			if got != want {
				t.Errorf("%s %q:\n got %+v\nwant %+v", kind, reason, got, want)
			}
		}
	}
}

// firstMatch returns the form that Decode uses for an event.
func firstMatch(e core.Event) form {
	for _, candidates := range [][]form{retiredForms[e.Kind], forms[e.Kind]} {
		for _, f := range candidates {
			r := Record{Event: e}
			if r.match(f.pattern, e.Reason) {
				return f
			}
		}
	}
	return form{}
}

func TestEachFormHasAnExample(t *testing.T) {
	used := map[form]bool{}
	for kind, reasons := range examples {
		for reason := range reasons {
			used[firstMatch(example(kind, reason))] = true
		}
	}
	for _, table := range []map[core.EventKind][]form{forms, retiredForms} {
		for kind, list := range table {
			for _, f := range list {
				if !used[f] {
					t.Errorf("%s %q has no example, or an earlier form hides it", kind, f.pattern)
				}
			}
		}
	}
}

func TestSummary(t *testing.T) {
	for _, c := range []struct {
		kind         core.EventKind
		reason, want string
	}{
		{core.EventRoll, "the roll has halted at n2: a: b. c", "the roll has halted at n2"},
		{core.EventRoll, "the roll is resumed by root", "the roll is resumed by root"},
		{core.EventRequest, "drain done: n1 is empty", "drain done"},
		{core.EventVMs, "2 VMs of n1 can't start. No host fits. Add one", "2 VMs of n1 can't start"},
		{core.EventConfig, "a: b", "a: b"},
		{core.EventRoll, "a: b", "a: b"},
	} {
		if got := Decode(example(c.kind, c.reason)).Summary; got != c.want {
			t.Errorf("%q: %q, want %q", c.reason, got, c.want)
		}
	}
}

// TestFreeTextIsNotAMarker uses reasons in which an error, a path or a name looks like another form.
func TestFreeTextIsNotAMarker(t *testing.T) {
	const passed = "passed with the backup of 2026-01-01T03:00:00Z"
	for _, c := range []struct {
		kind   core.EventKind
		reason string
		want   What
	}{
		{core.EventVolume, drillOf + "failed: tcp: passed, http: no answer", RestoreDrillFailed},
		{core.EventVolume, drillOf + "failed: the last drill: " + passed, RestoreDrillFailed},
		{core.EventVolume, "restore drill from /mnt/a: passed, requested by root: failed: no answer", RestoreDrillFailed},
		{core.EventVolume, "restore drill from /a, requested by b: " + passed + ", requested by root: failed: no answer", RestoreDrillFailed},
		{core.EventVolume, "restore drill from /mnt/a: failed, requested by root: " + passed, RestoreDrillPassed},
		{core.EventVolume, "take snapshot a, requested by root: not done: restore drill from /a", FreeText},
		{core.EventRequest, "drain refused: a stop requested by root, as a drill", RequestAnswered},
		{core.EventRequest, "drain refused: a stop asked by root", RequestAnswered},
		{core.EventRequest, "drain requested by done: x", RequestMade},
		{core.EventFailed, "http probe: stopped: its lease has ended", FreeText},
		{core.EventRelease, "its network is lost on n1: the queue of eno1 is drained", ReleasedForNetwork},
		{core.EventNode, "fenced: human by root: online → suspect: it has booted", NodeFenced},
		{core.EventFence, "fence closed: fence failed in attempt 1: power-off ordered by n2", FenceClosed},
		{core.EventProblem, "could not take it now: its network is lost there: no route", StorageUnusable},
		{core.EventRoll, "a roll begins: `echo n1 is rolled: yes` on 3 nodes, by root", RollBegun},
		{core.EventPower, "the cluster has started only in part: one is down: no image", ShutdownFinished},

		{core.EventGrant, "failover of some kind", Unknown},
		{core.EventNode, "online → asleep: for now", Unknown},
		{core.EventFence, "fence failed in attempt two: timeout", Unknown},
		{core.EventFence, "storage: the event has another proof", Unknown},
		{core.EventVMs, "all is well. Really", Unknown},
		{core.EventMaintenance, "", Unknown},
		{"of a later version", "online: booted", Unknown},
	} {
		got := Decode(example(c.kind, c.reason))
		if got.What != c.want || got.Drill {
			t.Errorf("%s %q: %+v, want %q", c.kind, c.reason, got, c.want)
		}
		if c.want == Unknown && got != (Record{Event: got.Event, Summary: c.reason}) {
			t.Errorf("%s %q is unknown, but has facts: %+v", c.kind, c.reason, got)
		}
	}
}

// TestTruncatedReasons checks that a reason which was cut at any byte can still be displayed.
func TestTruncatedReasons(t *testing.T) {
	for kind, reasons := range examples {
		for reason := range reasons {
			for length := 1; length < len(reason); length++ {
				if Line(example(kind, reason[:length])) == "" {
					t.Errorf("%s %q has no text", kind, reason[:length])
				}
			}
		}
	}
}

func TestRanCommand(t *testing.T) {
	r := Decode(example(core.EventRepair, "onevm recover --retry 7,19: VMs a, b on n1 were in onevm resume 3"))
	for command, want := range map[string]bool{
		"onevm recover --retry 7":   true,
		"onevm recover --retry 19":  true,
		"onevm recover --retry 9":   false,
		"onevm recover --success 7": false,
		"onevm resume 3":            false,
	} {
		if r.RanCommand(command) != want {
			t.Errorf("%s: want %t", command, want)
		}
	}
}
