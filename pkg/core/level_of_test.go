package core

import (
	"testing"
	"time"
)

// A level that is too low halts older members. One that is too high refuses what they know.
func TestLevelOfCommands(t *testing.T) {
	key := make([]byte, publicKeySize)
	for name, c := range map[string]struct {
		command Command
		want    int
	}{
		"join":                    {Join{PublicKey: key}, 0},
		"join with both keys":     {Join{PublicKey: PublicKeys(key, key)}, 8},
		"join by invitation":      {Join{Configure: &Configure{}}, 10},
		"request":                 {switchover, 0},
		"request for a rollback":  {rollback, 11},
		"request of a front-end":  {hostFenceC, 13},
		"request in an operation": {AddRequest{Operation: "x"}, 14},
		"request with an epoch":   {AddRequest{Epoch: 1}, 15},
	} {
		if got := LevelOf(c.command); got != c.want {
			t.Errorf("%s: got level %d, want %d", name, got, c.want)
		}
	}
}

func TestLevelOfSettings(t *testing.T) {
	service := func(change func(*ServiceSpec)) step { return editSpec(func(s *Spec) { change(s.Service("one")) }) }
	place := func(p BackupPlace) step { return service(func(svc *ServiceSpec) { svc.Backup.Place = p }) }
	watchdogs, storage := policies["strict"], policies["storage"]
	checkValues(t, func(x *situation) int { return LevelOf(Configure{Spec: x.s.Spec}) }, variants[int]{
		"defaults":               expect(0, lacksBMC("c")),
		"a policy of a service":  expect(0, service(func(svc *ServiceSpec) { svc.Policy = &storage })),
		"a probe":                expect(0, service(func(svc *ServiceSpec) { svc.Probes = []ProbeSpec{{Kind: "tcp"}} })),
		"watchdogs":              expect(levelWatchdog, withPolicy("strict")),
		"watchdogs of a service": expect(levelWatchdog, service(func(svc *ServiceSpec) { svc.Policy = &watchdogs })),
		"a cache":                expect(levelCache, service(func(svc *ServiceSpec) { svc.Volume.Cache.Group = "ssd" })),
		"a probe that warns":     expect(8, service(func(svc *ServiceSpec) { svc.Probes = []ProbeSpec{{Action: ActionWarn}} })),
		"move_after":             expect(9, service(func(svc *ServiceSpec) { svc.MoveAfter = time.Minute })),
		"snapshots":              expect(11, service(func(svc *ServiceSpec) { svc.Volume.Snapshots.Daily = 7 })),
		"backups":                expect(11, place(BackupPlace{To: "/backups"})),
		"a plain password":       expect(11, place(BackupPlace{To: "restic:rest:https://u:p@host/"})),
		"a sealed password":      expect(14, place(BackupPlace{To: "restic:rest:https://u:sealed:x@host/"})),
		"a sealed environment":   expect(14, place(BackupPlace{To: "restic:s3:host", Environment: "sealed:x"})),
		"a target":               expect(12, editSpec(func(s *Spec) { s.Notify = []NotifySpec{{Name: "mail"}} })),
		"heartbeat_url":          expect(12, editSpec(func(s *Spec) { s.HeartbeatURL = "sealed:x" })),
		"a standalone host":      expect(13, editSpec(func(s *Spec) { s.Hosts = []HostSpec{{Name: "kvm7"}} })),
		"a host name":            expect(13, editSpec(func(s *Spec) { s.Node("a").HostName = "kvm1" })),
		"reconcile":              expect(13, service(func(svc *ServiceSpec) { svc.Reconcile = ReconcileAuto })),
		"guests":                 expect(15, service(func(svc *ServiceSpec) { svc.Guests.ByHook = true })),
		"a K_g":                  expect(15, editSpec(func(s *Spec) { s.Node("a").BMC.Key = "sealed:x" })),
		"a fence device":         expect(15, editSpec(func(s *Spec) { s.Node("a").BMC.Devices = []FenceDevice{{}} })),
		"a UPS":                  expect(15, editSpec(func(s *Spec) { s.Power = &PowerSpec{} })),
		"a LUN with an EUI":      expect(16, service(func(svc *ServiceSpec) { svc.Volume.LUN = SCSIPrefix + "21" })),
		"no storage fence":       expect(17, service(func(svc *ServiceSpec) { svc.Guests.NoStorageFence = true })),
		"a LUN":                  expect(15, service(func(svc *ServiceSpec) { svc.Volume.LUN = LUNPrefix + "1" })),
	}, editSpec(func(s *Spec) { s.Hosts = nil }))
}

func TestFeatureBeginsAtItsLevel(t *testing.T) {
	for level, has := range map[int]func(*State) bool{8: (*State).HasCertificateKeys, 14: (*State).SealsPlaces} {
		if has(&State{Level: level - 1}) || !has(&State{Level: level}) {
			t.Errorf("the feature of level %d begins at another one", level)
		}
	}
}
