package oned

import (
	"context"
	"encoding/xml"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/xmlrpc"
)

// Details contains the attributes of a VM that only one.vm.info returns.
type Details struct {
	State, LCM int
	Resched    bool
	Placements []Placement // oldest first; the last one is the present one
	Message    string      // why the scheduler or a driver failed with it; empty if no failure is known
	Error      string      // the last failure of a driver, which Message leaves out if the scheduler has left one too
	// Heard is when OpenNebula last stored monitoring data of it, by its own clock. By default a running VM has
	// new data every 30 s. Zero: there is none.
	Heard time.Time
	// HostFiles: it has UEFI variables or a TPM. They are files on its host, also if its disks are on Ceph.
	HostFiles bool
	// Firmware and TPM are OS/FIRMWARE and TPM/MODEL of its template. If one is empty, its host's value applies.
	Firmware, TPM string
	DeployID      string // its name or UUID in libvirt
	Needs         Needs
	Lock          Lock
	Raw           Raw // of its own template, see RawOn
	// DiskNames are the names that libvirt may have for any of its disks, see UnlistedDisks.
	DiskNames []string
	// Ready means that its guest has reported READY = YES through OneGate, perhaps in an earlier boot.
	Ready bool

	// Tenant is the ID of its group, or NoTenant.
	Tenant int
	// IsReplica means that it belongs to a virtual router or to a service of OneFlow, see Client.Replicas.
	IsReplica bool

	Hotplug        Hotplug
	SecurityGroups []int
	// NeedsCopyBack means that the newest data of a persistent disk may be only in the VM's directory.
	NeedsCopyBack bool
}

// Placement is a time that a VM spent on one host. A step that was not reached has the zero time.
type Placement struct {
	Host      string
	HostID    int
	Datastore int    // that has its files
	Driver    string // of that datastore (TM_MAD), such as "ceph"
	Action    Action // that ended the placement

	Start  time.Time
	Prolog time.Time // OpenNebula began to prepare its disks
	Run    time.Time // OpenNebula began to start it
	RunEnd time.Time // OpenNebula learnt that it had ended
	Epilog time.Time // OpenNebula began to clean up
}

// Action is what ended a placement.
type Action int

// The actions that keepone distinguishes.
const (
	ActionMigrate      Action = 1
	ActionRecreate     Action = 14 // `onevm recover --recreate`
	ActionPoweroff     Action = 19 // `onevm poweroff`
	ActionPoweroffHard Action = 20
	ActionMonitor      Action = 44 // the host's monitoring did not find the VM any more
)

// Last returns the present placement, or the last one. Its HostID is -1 if the VM never had a host.
func (d Details) Last() Placement {
	if len(d.Placements) == 0 {
		return Placement{HostID: -1}
	}
	return d.Placements[len(d.Placements)-1]
}

// Details returns the state and the placements of one VM.
func (c *Client) Details(ctx context.Context, vm int) (Details, error) {
	answer, err := c.call(ctx, "one.vm.info", xmlrpc.Int(vm), xmlrpc.Bool(false))
	if err != nil {
		return Details{}, err
	}
	return parseDetails(answer.Text())
}

// vmDocument is the long form of a VM.
type vmDocument struct {
	XMLName xml.Name `xml:"VM"`
	State   int      `xml:"STATE"`
	LCM     int      `xml:"LCM_STATE"`
	Resched int      `xml:"RESCHED"`
	Lock    Lock     `xml:"LOCK>LOCKED"`
	Heard   int64    `xml:"LAST_POLL"`
	History []struct {
		Host      string `xml:"HOSTNAME"`
		HostID    int    `xml:"HID"`
		Datastore int    `xml:"DS_ID"`
		Driver    string `xml:"TM_MAD"`
		Action    int    `xml:"ACTION"`
		Start     int64  `xml:"STIME"`
		Prolog    int64  `xml:"PSTIME"`
		Run       int64  `xml:"RSTIME"`
		RunEnd    int64  `xml:"RETIME"`
		Epilog    int64  `xml:"ESTIME"`
	} `xml:"HISTORY_RECORDS>HISTORY"`
	ID       int          `xml:"ID"`
	Name     string       `xml:"NAME"`
	Owner    int          `xml:"UID"`
	Group    int          `xml:"GID"`
	Created  int64        `xml:"STIME"`
	DeployID string       `xml:"DEPLOY_ID"`
	Template vmTemplate   `xml:"TEMPLATE"`
	User     userTemplate `xml:"USER_TEMPLATE"`
}

func parseDetails(payload string) (Details, error) {
	var v vmDocument
	if err := xmlrpc.Unmarshal(payload, &v); err != nil {
		return Details{}, fmt.Errorf("read a VM of OpenNebula: %s: %q", xmlrpc.SyntaxError(err), xmlrpc.Excerpt(payload))
	}
	return v.details(), nil
}

func (v vmDocument) details() Details {
	d := Details{State: v.State, LCM: v.LCM, Resched: v.Resched == 1, Message: strings.TrimSpace(v.User.Scheduler), Heard: unixTime(v.Heard)}
	d.Firmware = strings.TrimSpace(v.Template.Firmware)
	d.TPM = strings.TrimSpace(v.Template.TPM)
	d.HostFiles = d.TPM != "" || IsUEFI(d.Firmware)
	d.Raw = rawOf(v.Template.Raw)
	d.Lock = v.Lock
	d.Tenant = tenantOf(v.Owner, v.Group)
	d.IsReplica = v.Template.Router != "" || v.User.Service != ""
	d.Hotplug = v.Template.hotplug()
	d.SecurityGroups = v.Template.securityGroups()
	d.NeedsCopyBack = slices.ContainsFunc(v.Template.Disks, vmDisk.needsCopyBack)
	d.Ready = isYes(v.User.Ready)
	d.DiskNames = v.Template.diskNames(v.ID)
	d.DeployID, d.Needs = v.DeployID, needsOf(v.ID, v.Template, v.User)
	d.Error = strings.TrimSpace(v.User.Error)
	if d.Message == "" {
		d.Message = d.Error
	}
	for _, h := range v.History {
		d.Placements = append(d.Placements, Placement{
			Host: h.Host, HostID: h.HostID, Datastore: h.Datastore, Driver: h.Driver, Action: Action(h.Action),
			Start: unixTime(h.Start), Prolog: unixTime(h.Prolog), Run: unixTime(h.Run), RunEnd: unixTime(h.RunEnd), Epilog: unixTime(h.Epilog),
		})
	}
	return d
}

// IsUEFI reports whether a value of OS/FIRMWARE gives a VM UEFI variables.
func IsUEFI(firmware string) bool { return firmware != "" && !strings.EqualFold(firmware, "bios") }

func unixTime(seconds int64) time.Time {
	if seconds == 0 {
		return time.Time{}
	}
	return time.Unix(seconds, 0)
}
