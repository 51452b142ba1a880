package agent

import (
	"testing"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/release"
)

func (s Step) String() string {
	return [...]string{"rest", "activate", "adopt", "restart", "lost", "clean", "vacant", "mapped"}[s]
}

func TestNextStep(t *testing.T) {
	up := release.Facts{InitAlive: true, Mounted: true, MapperAlive: true}
	ended := release.Facts{Mounted: true, MapperAlive: true}
	rec := func(epoch core.Epoch, attempt int, marks release.Marks) *release.Record {
		return &release.Record{Service: one, Epoch: epoch, BootID: bootID, Run: attempt, Marks: marks}
	}
	var none release.Marks
	halted, contained := release.Marks{ShutdownRequested: true}, release.Marks{Contained: true}
	gone := release.Marks{Contained: true, Vacated: true}
	dirty := release.Marks{Contained: true, Dirty: true}
	other := rec(5, 1, none)
	other.BootID = "boot/a0"
	kept := func(attempt int, marks release.Marks) *release.Record {
		r := rec(5, attempt, marks)
		r.Storage.ExternalMount = true
		return r
	}
	for _, tt := range []struct {
		name  string
		duty  duty
		grant core.Grant
		here  LocalService
		want  Step
	}{
		{"nothing wanted, nothing here", dutyNone, core.Grant{}, LocalService{}, StepWait},
		{"nothing wanted, runs", dutyNone, core.Grant{}, LocalService{Record: rec(5, 1, none), Facts: up}, StepCleanUp},
		{"nothing wanted, an activation that died", dutyNone, core.Grant{}, LocalService{Record: rec(5, 1, none)}, StepCleanUp},
		{"nothing wanted, contained but not vacated", dutyNone, core.Grant{}, LocalService{Record: rec(5, 1, contained), Facts: ended}, StepCleanUp},
		{"nothing wanted, vacated", dutyNone, core.Grant{}, LocalService{Record: rec(5, 1, gone)}, StepWait},

		{"released while it runs", dutyRelease, in(core.PhaseReleasing, 5, 1), LocalService{Record: rec(5, 1, none), Facts: up}, StepCleanUp},
		{"released before anything", dutyRelease, in(core.PhaseReleasing, 5, 1), LocalService{}, StepReportVacated},
		{"released and vacated", dutyRelease, in(core.PhaseReleasing, 5, 1), LocalService{Record: rec(5, 1, gone)}, StepReportVacated},
		{"released, an older epoch is here", dutyRelease, in(core.PhaseReleasing, 5, 1), LocalService{Record: rec(4, 1, none), Facts: up}, StepCleanUp},

		{"from nothing", dutyRun, starts(5), LocalService{}, StepActivate},
		{"after an older epoch vacated", dutyRun, starts(5), LocalService{Record: rec(4, 3, gone)}, StepActivate},
		{"an older epoch runs", dutyRun, starts(5), LocalService{Record: rec(4, 1, none), Facts: up}, StepCleanUp},
		{"an older epoch was cut off, and is gone", dutyRun, starts(5), LocalService{Record: rec(4, 1, dirty)}, StepActivate},
		{"an older epoch was cut off, and is still mapped", dutyRun, starts(5), LocalService{Record: rec(4, 1, dirty), Facts: release.Facts{MapperAlive: true}}, StepCleanUp},
		{"an older epoch was cut off, and its dead mapper's mount is still there", dutyRun, starts(5), LocalService{Record: rec(4, 1, dirty), Facts: release.Facts{OrphanedMount: true}}, StepCleanUp},
		{"released before anything, an older epoch was cut off", dutyRelease, in(core.PhaseReleasing, 5, 1), LocalService{Record: rec(4, 1, dirty)}, StepReportVacated},
		{"released, and can't be vacated", dutyRelease, in(core.PhaseReleasing, 5, 1), LocalService{Record: rec(5, 1, dirty)}, StepCleanUp},
		{"nothing wanted, was cut off, and is gone", dutyNone, core.Grant{}, LocalService{Record: rec(4, 1, dirty)}, StepWait},
		{"of another boot", dutyRun, starts(5), LocalService{Record: other, Facts: up}, StepCleanUp},
		{"stopped here, same attempt", dutyRun, in(core.PhaseRunning, 5, 1), LocalService{Record: rec(5, 1, gone), Stopped: true}, StepReportVacated},
		{"stopped here, a newer run wanted", dutyRun, in(core.PhaseStarting, 5, 2), LocalService{Record: rec(5, 1, gone), Stopped: true}, StepReportVacated},

		{"runs", dutyRun, in(core.PhaseRunning, 5, 1), LocalService{Record: rec(5, 1, none), Facts: up}, StepAdopt},
		{"runs and is still to answer", dutyRun, starts(5), LocalService{Record: rec(5, 1, none), Facts: up}, StepAdopt},
		{"failed its probes, runs", dutyRun, in(core.PhaseFailed, 5, 1), LocalService{Record: rec(5, 1, none), Facts: up}, StepAdopt},
		{"cut short before the mount", dutyRun, starts(5), LocalService{Record: rec(5, 1, none), Facts: release.Facts{MapperAlive: true}}, StepCleanUp},
		{"cut short before the mapping", dutyRun, starts(5), LocalService{Record: rec(5, 1, none)}, StepCleanUp},
		{"the mapper died", dutyRun, in(core.PhaseRunning, 5, 1), LocalService{Record: rec(5, 1, none), Facts: release.Facts{InitAlive: true, Mounted: true}}, StepCleanUp},
		{"ended", dutyRun, in(core.PhaseRunning, 5, 1), LocalService{Record: rec(5, 1, none), Facts: ended}, StepReportEnded},
		{"ended, reported", dutyRun, in(core.PhaseFailed, 5, 1), LocalService{Record: rec(5, 1, none), Facts: ended}, StepWait},
		{"restart ordered", dutyRun, in(core.PhaseStarting, 5, 2), LocalService{Record: rec(5, 1, none), Facts: ended}, StepRestart},
		{"restart ordered while it runs", dutyRun, in(core.PhaseStarting, 5, 2), LocalService{Record: rec(5, 1, none), Facts: up}, StepRestart},
		{"restart ordered, the old run's end is known", dutyRun, in(core.PhaseStarting, 5, 2), LocalService{Record: rec(5, 1, contained), Facts: ended, Stopped: true, StoppedByAgent: true}, StepRestart},
		{"restart ordered while another program stops it", dutyRun, in(core.PhaseStarting, 5, 2), LocalService{Record: rec(5, 1, halted), Facts: up, Stopped: true}, StepCleanUp},
		{"restart ordered, another program has just ended it", dutyRun, in(core.PhaseStarting, 5, 2), LocalService{Record: rec(5, 1, contained), Facts: ended, Stopped: true}, StepCleanUp},
		{"restart failed before its record", dutyRun, in(core.PhaseFailed, 5, 2), LocalService{Record: rec(5, 1, contained), Facts: ended, Stopped: true}, StepWait},
		{"restart failed and was ended", dutyRun, in(core.PhaseFailed, 5, 2), LocalService{Record: rec(5, 2, contained), Facts: ended, Stopped: true}, StepWait},
		{"restart failed, storage went too", dutyRun, in(core.PhaseFailed, 5, 2), LocalService{Record: rec(5, 2, contained), Stopped: true}, StepCleanUp},

		{"contained at its lease's end", dutyRun, in(core.PhaseRunning, 5, 1), LocalService{Record: rec(5, 1, contained), Facts: ended}, StepCleanUp},
		{"told to stop, still shutting down", dutyRun, in(core.PhaseRunning, 5, 1), LocalService{Record: rec(5, 1, halted), Facts: up, Stopped: true}, StepCleanUp},
		{"told to stop, just ended", dutyRun, in(core.PhaseRunning, 5, 1), LocalService{Record: rec(5, 1, none), Facts: ended, Stopped: true}, StepCleanUp},
		{"staged, from nothing", dutyRun, staged(core.PhaseStarting, core.StagePromoted, 1), LocalService{}, StepActivate},
		{"staged, an older epoch is here", dutyRun, staged(core.PhaseStarting, core.StagePromoted, 1), LocalService{Record: rec(4, 1, none), Facts: ended}, StepCleanUp},
		{"mapped and kept", dutyRun, staged(core.PhaseStarting, core.StagePromoted, 1), LocalService{Record: kept(1, none), Facts: release.Facts{MapperAlive: true}}, StepReportPromoted},
		{"mapped, not kept yet", dutyRun, staged(core.PhaseStarting, core.StagePromoted, 1), LocalService{Record: rec(5, 1, none), Facts: release.Facts{MapperAlive: true}}, StepCleanUp},
		{"promoted, not mounted", dutyRun, staged(core.PhasePromoted, core.StagePromoted, 1), LocalService{Record: kept(1, none), Facts: release.Facts{MapperAlive: true}}, StepWait},
		{"promoted, mounted", dutyRun, staged(core.PhasePromoted, core.StagePromoted, 1), LocalService{Record: kept(1, none), Facts: ended}, StepWait},
		{"promoted, contained by the guard", dutyRun, staged(core.PhasePromoted, core.StagePromoted, 1), LocalService{Record: kept(1, contained), Facts: ended, Stopped: true}, StepWait},
		{"promoted, the mapper died", dutyRun, staged(core.PhasePromoted, core.StagePromoted, 1), LocalService{Record: kept(1, none), Facts: release.Facts{Mounted: true}}, StepCleanUp},
		{"promoted, stopped", dutyRun, staged(core.PhasePromoted, core.StagePromoted, 1), LocalService{Record: kept(1, gone), Stopped: true}, StepReportVacated},
		{"promoted again after a container start that never began, stopped", dutyRun, staged(core.PhasePromoted, core.StagePromoted, 2), LocalService{Record: kept(1, gone), Stopped: true}, StepReportVacated},
		{"container start ordered, stopped", dutyRun, staged(core.PhaseStarting, core.StageRunning, 2), LocalService{Record: kept(1, gone), Stopped: true}, StepReportVacated},
		{"container start ordered", dutyRun, staged(core.PhaseStarting, core.StageRunning, 2), LocalService{Record: kept(1, none), Facts: ended}, StepRestart},
		{"container start ordered, not mounted", dutyRun, staged(core.PhaseStarting, core.StageRunning, 2), LocalService{Record: kept(1, none), Facts: release.Facts{MapperAlive: true}}, StepRestart}, // the clean-up reports it
		{"container start ordered after a stop of the container", dutyRun, staged(core.PhaseStarting, core.StageRunning, 3), LocalService{Record: kept(2, contained), Facts: ended, Stopped: true}, StepRestart},
		{"container start failed before it began", dutyRun, staged(core.PhaseFailed, core.StageRunning, 2), LocalService{Record: kept(1, none), Facts: ended}, StepReportPromoted},
		{"container start failed and was ended", dutyRun, staged(core.PhaseFailed, core.StageRunning, 2), LocalService{Record: kept(2, contained), Facts: ended, Stopped: true}, StepReportPromoted},
		{"container started, to answer", dutyRun, staged(core.PhaseStarting, core.StageRunning, 2), LocalService{Record: kept(2, none), Facts: up}, StepAdopt},
		{"container started, runs", dutyRun, staged(core.PhaseRunning, core.StageRunning, 2), LocalService{Record: kept(2, none), Facts: up}, StepAdopt},
		{"container started, ended", dutyRun, staged(core.PhaseRunning, core.StageRunning, 2), LocalService{Record: kept(2, none), Facts: ended}, StepReportEnded},
		{"container started, ended, reported", dutyRun, staged(core.PhaseFailed, core.StageRunning, 2), LocalService{Record: kept(2, none), Facts: ended}, StepWait},
		{"container started, shutting down", dutyRun, staged(core.PhaseRunning, core.StageRunning, 2), LocalService{Record: kept(2, halted), Facts: up, Stopped: true}, StepWait},
		{"container started, stopped", dutyRun, staged(core.PhaseRunning, core.StageRunning, 2), LocalService{Record: kept(2, contained), Facts: ended, Stopped: true}, StepReportPromoted},
		{"container started, the mapper died", dutyRun, staged(core.PhaseRunning, core.StageRunning, 2), LocalService{Record: kept(2, none), Facts: release.Facts{InitAlive: true, Mounted: true}}, StepCleanUp},
		{"staged, releasing", dutyRelease, staged(core.PhaseReleasing, core.StagePromoted, 1), LocalService{Record: kept(1, none), Facts: ended}, StepCleanUp},
		{"staged, contained", dutyRelease, staged(core.PhaseContained, core.StagePromoted, 1), LocalService{Record: kept(1, contained), Facts: ended}, StepCleanUp},
		{"the agent's own stop failed", dutyRun, starts(5), LocalService{Record: rec(5, 1, halted), Facts: up}, StepCleanUp},
	} {
		t.Run(tt.name, func(t *testing.T) {
			if got := stepFor(tt.duty, tt.grant, tt.here); got != tt.want {
				t.Errorf("%v, want %v", got, tt.want)
			}
		})
	}
}

func TestDutyOf(t *testing.T) {
	for _, tt := range []struct {
		name  string
		grant *core.Grant
		want  duty
	}{
		{"none", nil, dutyNone},
		{"another node's", &core.Grant{Node: "b", BootID: "boot/b1", Epoch: 5}, dutyNone},
		{"of an earlier boot", &core.Grant{Node: self, BootID: "boot/a0", Epoch: 5}, dutyNone}, // I4
		{"starting", &core.Grant{Node: self, BootID: bootID, Epoch: 5, Phase: core.PhaseStarting}, dutyRun},
		{"running", &core.Grant{Node: self, BootID: bootID, Epoch: 5, Phase: core.PhaseRunning}, dutyRun},
		{"failed", &core.Grant{Node: self, BootID: bootID, Epoch: 5, Phase: core.PhaseFailed}, dutyRun},
		{"releasing", &core.Grant{Node: self, BootID: bootID, Epoch: 5, Phase: core.PhaseReleasing}, dutyRelease},
		{"contained", &core.Grant{Node: self, BootID: bootID, Epoch: 5, Phase: core.PhaseContained}, dutyRelease},
	} {
		s := core.State{Services: map[core.ServiceName]core.Service{one: {Name: one, Grant: tt.grant}}}
		if got, _ := dutyOf(s, self, bootID, one); got != tt.want {
			t.Errorf("%s: duty %d, want %d", tt.name, got, tt.want)
		}
	}
}

func TestLinkNameFits(t *testing.T) {
	seen := map[string]bool{}
	for _, name := range []core.ServiceName{"a", "front", "frontend-one", "frontend-one1", "frontend-one2", "frontend-one-and-a-long-tail"} {
		link := linkName(name)
		if len(link) > 15 || seen[link] {
			t.Errorf("%s: %q is too long or taken", name, link)
		}
		seen[link] = true
	}
}
