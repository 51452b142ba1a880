package core

import "testing"

// A level that is too low halts members of the previous release. One that is too high refuses what they know.
func TestLevelOfCommands(t *testing.T) {
	with := func(change func(*ServiceSpec)) Configure {
		spec := testSpec("a", "one")
		change(spec.Service("one"))
		return Configure{Spec: spec}
	}
	declined := with(func(svc *ServiceSpec) { svc.Backup.Declined = true })
	for name, c := range map[string]struct {
		command Command
		isNew   bool
	}{
		"a request":                {rollback, false},
		"a backup":                 {BeginOperation{OperationKind: OperationBackup}, false},
		"a departure":              {BeginOperation{OperationKind: OperationLeave}, true},
		"contained":                {Contained{Failure: "exited"}, false},
		"with written shares":      {Contained{SharesWritten: true}, true},
		"an outside database":      {NoteDatabase{}, true},
		"a released setting":       {with(func(svc *ServiceSpec) { svc.Guests.NoCrashRestart = true }), false},
		"no automatic setup":       {with(func(svc *ServiceSpec) { svc.Guests.NoAutoSetup = true }), true},
		"a key for backups":        {with(func(svc *ServiceSpec) { svc.Backup.Place.Key = "sealed:x" }), true},
		"declined backups":         {declined, true},
		"a join":                   {Join{Configure: &Configure{}}, false},
		"a join with new settings": {&Join{Configure: &declined}, true},
	} {
		if got := LevelOf(c.command); got != levelIf(c.isNew, LevelSafeDefaults) {
			t.Errorf("%s: got level %d", name, got)
		}
	}
}
