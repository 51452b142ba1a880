//go:build cgo

package rbd

import (
	"fmt"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/storage"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
)

// absentOSD is an OSD that no cluster of keepone's size has. Marking it down changes nothing.
const absentOSD = "60000"

// Survey queries where Ceph's daemons and the volumes' data are, and tests the key's permissions. It changes nothing.
func (c *Conn) Survey(of storage.Survey) (*ceph.Survey, error) {
	var found ceph.Survey
	var err error
	if found.Layout, err = c.layout(); err != nil {
		return nil, err
	}
	if !of.SkipTrials {
		if found.Access.MarksDown, err = c.mayMarkDown(); err != nil {
			return nil, err
		}
		if found.Access.FixesBlocklist, err = c.mayRelist(); err != nil {
			return nil, err
		}
	}
	for _, volume := range of.Volumes {
		if err := c.surveyVolume(volume, &found); err != nil {
			return nil, err
		}
	}
	return &found, nil
}

// layout queries where Ceph's daemons are.
func (c *Conn) layout() (ceph.Layout, error) {
	answers := map[string][]byte{}
	for _, question := range ceph.Questions {
		out, err := c.command(map[string]any{"prefix": question.Command, "format": "json"})
		if question.Optional && isRefusal(err) {
			continue
		}
		if err != nil {
			return ceph.Layout{}, classify(err, "query Ceph with `"+question.Command+"`")
		}
		answers[question.Command] = out
	}
	return ceph.Parse(answers)
}

// mayMarkDown tries to mark an OSD down that does not exist.
func (c *Conn) mayMarkDown() (bool, error) {
	_, err := c.command(map[string]any{"prefix": "osd down", "ids": []string{absentOSD}})
	switch errno(err) {
	case unix.EACCES, unix.EPERM:
		return false, nil
	case unix.EINVAL, unix.ENOENT: // Ceph checks the key's caps first
		return true, nil
	}
	return err == nil, classify(err, "mark a missing OSD down")
}

// surveyVolume adds the pools of a volume's image, its data and its parents, and why the key may not
// use one of them. The readiness checks report other problems of the volume.
func (c *Conn) surveyVolume(volume core.VolumeSpec, found *ceph.Survey) error {
	found.Uses = append(found.Uses, ceph.Use{Pool: volume.Pool, Namespace: volume.Namespace})
	img, err := c.open(volume, true)
	switch {
	case fault.HasCode(err, fault.CodeImageMissing):
		return nil
	case fault.HasCode(err, fault.CodeNoCap):
		found.Unopened = append(found.Unopened, volume.Name())
		found.Access.Refused = append(found.Access.Refused, err.Error())
		return nil
	case err != nil:
		return err
	}
	defer func() { _ = img.Close() }()
	parts, err := c.objectsOf(volume, img)
	if err != nil {
		return fmt.Errorf("find the pools of %s: %w", volume.Name(), err)
	}
	for _, part := range parts {
		found.Uses = append(found.Uses, ceph.Use{Pool: part.pool, Namespace: part.namespace, ReadOnly: !part.written})
	}
	if _, err = c.use(volume, img); fault.HasCode(err, fault.CodeNoCap) {
		found.Access.Refused = append(found.Access.Refused, err.Error())
	}
	return nil
}
