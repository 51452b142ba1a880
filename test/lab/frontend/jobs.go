package main

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// backupJob backs up some guests, one after the other. Its lists contain their IDs.
type backupJob struct {
	ID                         int
	Name                       string
	VMs                        []int
	Began, Seconds             int64
	Waiting, BackingUp, Failed []int
}

func (j *backupJob) xml() string {
	ids := func(vms []int) (text string) {
		for _, id := range vms {
			text += fmt.Sprintf("<ID>%d</ID>", id)
		}
		return text
	}
	return fmt.Sprintf("<BACKUPJOB><ID>%d</ID><NAME>%s</NAME><LAST_BACKUP_TIME>%d</LAST_BACKUP_TIME><LAST_BACKUP_DURATION>%d</LAST_BACKUP_DURATION>"+
		"<OUTDATED_VMS>%s</OUTDATED_VMS><BACKING_UP_VMS>%s</BACKING_UP_VMS><ERROR_VMS>%s</ERROR_VMS></BACKUPJOB>",
		j.ID, escape(j.Name), j.Began, j.Seconds, ids(j.Waiting), ids(j.BackingUp), ids(j.Failed))
}

func (c *cloud) jobList(methodCall) (any, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	text := ""
	for _, j := range c.jobs {
		text += j.xml()
	}
	return "<BACKUPJOB_POOL>" + text + "</BACKUPJOB_POOL>", nil
}

func (c *cloud) allocateJob(call methodCall) (any, error) {
	t, err := parseTemplate(call.text(1))
	if err != nil {
		return nil, refusal{codeInternal, -1, err.Error()}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	j := &backupJob{ID: len(c.jobs), Name: t.get("NAME")}
	for word := range strings.SplitSeq(t.get("BACKUP_VMS"), ",") {
		id, err := strconv.Atoi(word)
		if err != nil || id < 0 || id >= len(c.vms) {
			return nil, refusal{codeAllocate, -1, "BACKUP_VMS lists no VM"}
		}
		j.VMs = append(j.VMs, id)
	}
	c.jobs = append(c.jobs, j)
	c.store("job", j.ID, j)
	return j.ID, nil
}

// runJob responds to one.backupjob.backup and one.backupjob.retry. A run is refused while a backup counts as pending.
func (c *cloud) runJob(call methodCall) (any, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	id, err := call.number(1)
	if err != nil {
		return nil, err
	}
	if id < 0 || id >= len(c.jobs) {
		return nil, noObject("backup job", id)
	}
	j := c.jobs[id]
	switch {
	case call.Method == "one.backupjob.retry":
		j.Waiting = append(j.Waiting, j.Failed...)
	case len(j.Waiting)+len(j.BackingUp) > 0:
		return nil, refusal{codeAction, id, "The job is still running"}
	default:
		j.Waiting = slices.Clone(j.VMs)
		j.Began, j.Seconds = time.Now().Unix(), 0
	}
	j.Failed = nil
	c.store("job", j.ID, j)
	return id, nil
}

// continueJobs begins the next backup of each job. It needs c.mu.
func (c *cloud) continueJobs() {
	for _, j := range c.jobs {
		if len(j.BackingUp) > 0 || len(j.Waiting) == 0 {
			continue
		}
		g := c.vms[j.Waiting[0]]
		j.Waiting = j.Waiting[1:]
		if g.LCM == lcmRunning {
			j.BackingUp = []int{g.ID}
			c.beginChange(g, lcmBackup)
		} else {
			j.Failed = append(j.Failed, g.ID)
		}
		c.store("job", j.ID, j)
	}
}

// endBackup updates the job that has waited for a guest. It needs c.mu.
func (c *cloud) endBackup(g *storedVM, hasSucceeded bool) {
	for _, j := range c.jobs {
		if !slices.Contains(j.BackingUp, g.ID) {
			continue
		}
		j.BackingUp = nil
		j.Seconds = time.Now().Unix() - j.Began
		if !hasSucceeded {
			j.Failed = append(j.Failed, g.ID)
		}
		c.store("job", j.ID, j)
	}
}
