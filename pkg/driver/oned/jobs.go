package oned

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/xmlrpc"
)

// This file reads the objects that work on several VMs: backup jobs, and the services of OneFlow.

// BackupJob is a backup job with its newest run.
type BackupJob struct {
	ID    int
	Name  string
	Began time.Time
	// Progressed is when the run has last finished a VM.
	Progressed                 time.Time
	Waiting, BackingUp, Failed []int // VMs
}

// BackupJobs returns the backup jobs. Versions before 6.8 have none.
func (c *Client) BackupJobs(ctx context.Context) ([]BackupJob, error) {
	const noLimit = -1
	answer, err := c.call(ctx, "one.backupjobpool.info", xmlrpc.Int(allOwners), xmlrpc.Int(noLimit), xmlrpc.Int(noLimit))
	if fault, is := errors.AsType[*xmlrpc.Fault](err); is && fault.Code == xmlrpc.CodeNoMethod {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	type job struct {
		ID        int    `xml:"ID"`
		Name      string `xml:"NAME"`
		Began     int64  `xml:"LAST_BACKUP_TIME"`
		Seconds   int64  `xml:"LAST_BACKUP_DURATION"`
		Waiting   []int  `xml:"OUTDATED_VMS>ID"`
		BackingUp []int  `xml:"BACKING_UP_VMS>ID"`
		Failed    []int  `xml:"ERROR_VMS>ID"`
	}
	var all []BackupJob
	err = parsePool(answer.Text(), "BACKUPJOB_POOL", "BACKUPJOB", func(j job) {
		all = append(all, BackupJob{
			ID: j.ID, Name: j.Name, Began: unixTime(j.Began), Progressed: unixTime(j.Began + j.Seconds),
			Waiting: j.Waiting, BackingUp: j.BackingUp, Failed: j.Failed,
		})
	})
	return all, err
}

// RetryBackupJob repeats the backups that have failed in the newest run of a job.
func (c *Client) RetryBackupJob(ctx context.Context, job int) error {
	_, err := c.call(ctx, "one.backupjob.retry", xmlrpc.Int(job))
	return err
}

// CephDisks returns the state of a VM, and the options with which OpenNebula's drivers run rbd for each of its images.
func (c *Client) CephDisks(ctx context.Context, vm int) (state string, options map[string][]string, err error) {
	answer, err := c.call(ctx, "one.vm.info", xmlrpc.Int(vm), xmlrpc.Bool(false))
	if err != nil {
		return "", nil, err
	}
	var v vmDocument
	if err := xmlrpc.Unmarshal(answer.Text(), &v); err != nil {
		return "", nil, fmt.Errorf("read VM %d of OpenNebula: %s", vm, xmlrpc.SyntaxError(err))
	}
	options = map[string][]string{}
	for _, disk := range v.Template.Disks {
		image := disk.image(vm)
		if image == "" || isYes(disk.Shareable) { // the backup of another VM may be using a shared image
			continue
		}
		all := []string{"--id=" + disk.CephUser, "--keyfile=" + disk.CephKey, "--conf=" + disk.CephConf}
		options[image] = slices.DeleteFunc(all, func(option string) bool { return strings.HasSuffix(option, "=") })
	}
	return StateName(v.State, v.LCM), options, nil
}

// Flow is a service of OneFlow.
type Flow struct {
	ID      int
	Name    string
	State   FlowState
	Changed time.Time // of the newest entry in its log
	VMs     []int
	Roles   [][]int // the VMs of each role
}

// FlowState is the state of a Flow.
type FlowState int

var (
	busyFlowStates   = map[FlowState]string{1: "DEPLOYING", 3: "UNDEPLOYING", 8: "SCALING", 11: "DEPLOYING_NETS", 12: "UNDEPLOYING_NETS"}
	failedFlowStates = map[FlowState]string{
		6: "FAILED_UNDEPLOYING", 7: "FAILED_DEPLOYING", 9: "FAILED_SCALING", 13: "FAILED_DEPLOYING_NETS", 14: "FAILED_UNDEPLOYING_NETS",
	}
)

// IsBusy reports whether OneFlow is working on the service.
func (s FlowState) IsBusy() bool { return busyFlowStates[s] != "" }

// HasFailed reports whether OneFlow has given that work up.
func (s FlowState) HasFailed() bool { return failedFlowStates[s] != "" }

// String returns the name of a busy or failed state, and otherwise "".
func (s FlowState) String() string { return busyFlowStates[s] + failedFlowStates[s] }

// Flows returns the services of OneFlow, which stores them as documents.
func (c *Client) Flows(ctx context.Context) ([]Flow, error) {
	const noLimit, serviceType = -1, 100
	answer, err := c.call(ctx, "one.documentpool.info", xmlrpc.Int(allOwners), xmlrpc.Int(noLimit), xmlrpc.Int(noLimit), xmlrpc.Int(serviceType))
	if err != nil {
		return nil, err
	}
	type document struct {
		ID   int    `xml:"ID"`
		Name string `xml:"NAME"`
		Body string `xml:"TEMPLATE>BODY"`
	}
	var all []Flow
	err = parsePool(answer.Text(), "DOCUMENT_POOL", "DOCUMENT", func(d document) {
		// Any user can store a document of this type, so one that is no service is no error.
		if flow, err := parseFlow(d.Body); err == nil {
			flow.ID, flow.Name = d.ID, d.Name
			all = append(all, flow)
		}
	})
	return all, err
}

func parseFlow(body string) (Flow, error) {
	var service struct {
		State FlowState `json:"state"`
		Log   []struct {
			At int64 `json:"timestamp"`
		} `json:"log"`
		Roles []struct {
			Nodes []struct {
				VM int `json:"deploy_id"`
			} `json:"nodes"`
		} `json:"roles"`
	}
	if err := json.Unmarshal([]byte(body), &service); err != nil {
		return Flow{}, fmt.Errorf("read a service of OneFlow: %w", err)
	}
	flow := Flow{State: service.State}
	for _, entry := range service.Log {
		flow.Changed = unixTime(entry.At)
	}
	for _, role := range service.Roles {
		var vms []int
		for _, node := range role.Nodes {
			vms = append(vms, node.VM)
		}
		flow.VMs = append(flow.VMs, vms...)
		flow.Roles = append(flow.Roles, vms)
	}
	return flow, nil
}
