package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/atomicfile"
	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
)

const (
	publishEvery = 500 * time.Millisecond
	// faultMarked is how long a fault that a VM has survived counts for crashedMark. It races the front-end's next poll.
	faultMarked = 30 * time.Second
	// crashedMark exists while a VM is down after a crash. The guard then sets a flag in its heartbeats, see guard.HostHasCrash.
	crashedMark = "/run/keepone-crashed"
)

// crashPublisher makes the crashes of this host's VMs known to the guard and to the front-end.
type crashPublisher struct {
	log        *libvirt.CrashLog
	list, mark string

	published string
	isMarked  bool
}

// run works until ctx is done. It logs only the first failure of a series.
func (p *crashPublisher) run(ctx context.Context, log io.Writer) {
	for isFailing := false; ctx.Err() == nil; {
		err := p.publish(time.Now())
		if err != nil && !isFailing {
			fmt.Fprintln(log, "can't report the crashes of VMs:", err)
		}
		isFailing = err != nil
		select {
		case <-ctx.Done():
		case <-time.After(publishEvery):
		}
	}
}

func (p *crashPublisher) publish(now time.Time) error {
	crashes, err := p.log.Crashes(now)
	if err != nil {
		return errors.Join(err, p.withdraw())
	}
	needsPoll := slices.ContainsFunc(crashes, func(c libvirt.Crash) bool {
		return c.Since == libvirt.StillDown || (c.Since == libvirt.Survived && now.Sub(c.At) < faultMarked)
	})
	text, err := json.Marshal(crashes)
	if err != nil || (string(text) == p.published && needsPoll == p.isMarked) {
		return err
	}
	if err := atomicfile.Write(p.list, text, 0o644); err != nil { // OpenNebula's user reads it
		return errors.Join(err, p.withdraw())
	}
	if needsPoll {
		err = os.WriteFile(p.mark, nil, 0o600)
	} else {
		err = removeIfPresent(p.mark)
	}
	if err == nil {
		p.published = string(text)
		p.isMarked = needsPoll
	}
	return err
}

// withdraw removes the list, because an outdated one could start a VM that its user has shut down since.
func (p *crashPublisher) withdraw() error {
	p.published = ""
	return removeIfPresent(p.list)
}

func removeIfPresent(path string) error {
	if err := os.Remove(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
