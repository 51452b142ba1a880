package reconcile

import (
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
)

func TestComparisonNeedsEveryWriterInTheDatabase(t *testing.T) {
	asListed, withAnotherDisk := runsWith("one/one-4"), runsWith("one/one-4", "one/one-40")
	off := poweredOff(oned.ActionPoweroff, time.Hour)
	accepted := func(f *Comparison) { f.Places[0].Accepted = true }
	migratesAway := func(f *Comparison) {
		f.edit(func(d *oned.Details) {
			const migrate = 4
			d.LCM = migrate
			d.Placements = append(d.Placements, oned.Placement{HostID: f.Places[1].HostID})
		})
	}
	for name, c := range map[string]struct {
		change          func(*Comparison)
		agrees, reports bool
	}{
		"runs as listed":               {change: asListed, agrees: true},
		"has lost a disk":              {change: runsWith("context"), agrees: true},
		"has got a disk":               {change: withAnotherDisk},
		"migrates as listed":           {change: together(asListed, migratesAway), agrees: true},
		"migrates, and has got a disk": {change: together(withAnotherDisk, migratesAway)},
		"has got a disk, accepted":     {change: together(withAnotherDisk, accepted), agrees: true},
		"has got a disk, compared":     {change: together(withAnotherDisk, func(f *Comparison) { f.TurnedBack.Compared = true }), agrees: true},
		"is listed as off":             {change: together(asListed, off), reports: true},
		"is listed as off, and is off": {change: off, agrees: true},
		"runs elsewhere, accepted": {change: func(f *Comparison) {
			f.Places[1].VMs = []libvirt.VM{{ID: 12}}
			f.Places[1].Accepted = true
		}},
	} {
		f := afterRollback()
		c.change(&f)
		if f.Agrees() != c.agrees || (len(f.ListedAsOff()) > 0) != c.reports {
			t.Errorf("%s: agrees %t, listed as off %v", name, f.Agrees(), f.ListedAsOff())
		}
		if !c.agrees && len(f.Compare(nil)) != 1 {
			t.Errorf("%s: the findings are %+v", name, f.Compare(nil))
		}
	}
}

func TestVMThatKeeponeHasStoppedIsConfirmedByItsRecord(t *testing.T) {
	seen := func(host string, created time.Time, disks ...string) func(*Comparison) {
		return func(f *Comparison) {
			f.Seen = map[int]opennebula.SeenVM{12: {Host: host, Created: created, Disks: disks}}
		}
	}
	created := at(-2 * time.Hour)
	asListed := seen("n2", created, "one/one-4")
	otherRuns := func(id int, disk string) func(*Comparison) {
		return func(f *Comparison) {
			f.Places[1].VMs = []libvirt.VM{{ID: id, Disks: &libvirt.Disks{Sources: []string{disk}}}}
		}
	}
	for name, c := range map[string]struct {
		change      func(*Comparison)
		isConfirmed bool
	}{
		"as listed":               {asListed, true},
		"no record":               {together(), false},
		"on another host":         {seen("kvm1", created, "one/one-4"), false},
		"another VM with its ID":  {seen("n2", at(-time.Hour), "one/one-4"), false},
		"without its disk":        {seen("n2", created, "context"), false},
		"with a further disk":     {seen("n2", created, "one/one-4", "one/one-40"), false},
		"runs elsewhere":          {together(asListed, otherRuns(12, "context")), false},
		"another VM has its disk": {together(asListed, otherRuns(13, "one/one-4")), false},
	} {
		f := afterRollback()
		c.change(&f)
		if left := f.Confirm(opennebula.Unconfirmed{AndAbove: true}); left.Has(12) == c.isConfirmed {
			t.Errorf("%s: unconfirmed are %v", name, left.VMs)
		}
	}
}
