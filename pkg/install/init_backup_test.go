package install

import (
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/config"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/install/dialogue"
)

func TestAnswersAboutBackups(t *testing.T) {
	image, plainLUN := core.VolumeSpec{Pool: "keepone"}, core.VolumeSpec{LUN: core.LUNPrefix + "6001405a"}
	directory := t.TempDir()
	for _, c := range []struct {
		answer   string // empty: the proposal
		volume   core.VolumeSpec
		to       string
		declines bool
		refusal  string
	}{
		{answer: "", volume: image},
		{answer: "none", volume: image, declines: true},
		{answer: directory, volume: image, to: directory},
		{answer: "rbd:backups/one", volume: image, to: "rbd:backups/one"},
		{answer: directory + "/typo", volume: image, refusal: "is not a directory on this node"},
		{answer: "nas:/backups", volume: image, refusal: "is not the full path"},
		{answer: "restic:/srv/restic", volume: image, refusal: "needs further settings"},
		{answer: "none", volume: plainLUN, declines: true},
		{answer: directory, volume: plainLUN, refusal: "need a thin volume"},
	} {
		f := &firstNode{a: &dialogue.Answers{Given: map[string]string{}}, plan: eveningPlan()}
		if c.answer != "" {
			f.a.Given["backup"] = c.answer
		}
		var err error
		f.plan.service.Backup, err = f.askForBackups(t.Context(), c.volume)
		if (err != nil) != (c.refusal != "") || (err != nil && !strings.Contains(err.Error(), c.refusal)) {
			t.Errorf("%q: %v, want %q", c.answer, err, c.refusal)
		}
		spec, err := config.Parse(f.plan.document(nil), config.Options{File: "cluster document"})
		if err != nil {
			t.Fatal(err)
		}
		got := spec.Services[0].Backup
		if got.Place.To != c.to || got.Declined != c.declines || (got.Every > 0) != (c.to != "") {
			t.Errorf("%q: the document has %+v", c.answer, got)
		}
	}
}
