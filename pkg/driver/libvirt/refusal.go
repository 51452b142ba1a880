package libvirt

import (
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"net"
	"strings"

	"github.com/keepone-ha/keepone/pkg/base/program"
)

// CephLogin is how a VM reaches the pool of one of its disks.
type CephLogin struct {
	Pool     string
	Monitors string // separated by commas. Empty: those of the configuration
	Config   string // empty: Ceph's default file
	User     string
	Secret   string // UUID of the key in libvirt
}

// CephLogins returns the logins of a copy's disks on Ceph. It needs the whole XML, so it does not work with Remote.
func (h Host) CephLogins(ctx context.Context, c Copy) ([]CephLogin, error) {
	ctx, cancel := context.WithTimeout(ctx, Limit)
	defer cancel()
	out, err := virsh(ctx, h.Run, "dumpxml", fmt.Sprint(c.DomainID))
	if err != nil {
		return nil, err
	}
	return parseCephLogins(out)
}

type diskAuth struct {
	User   string `xml:"username,attr"`
	Secret struct {
		UUID string `xml:"uuid,attr"`
	} `xml:"secret"`
}

type networkDisk struct {
	Auth   diskAuth `xml:"auth"`
	Source struct {
		Protocol string   `xml:"protocol,attr"`
		Name     string   `xml:"name,attr"`
		Auth     diskAuth `xml:"auth"`
		Config   struct {
			File string `xml:"file,attr"`
		} `xml:"config"`
		Hosts []struct {
			Name string `xml:"name,attr"`
			Port string `xml:"port,attr"`
		} `xml:"host"`
	} `xml:"source"`
}

func parseCephLogins(text []byte) ([]CephLogin, error) {
	var domain struct {
		Disks []networkDisk `xml:"devices>disk"`
	}
	if err := xml.Unmarshal(text, &domain); err != nil {
		return nil, fmt.Errorf("read a domain of libvirt: %w", err)
	}
	var all []CephLogin
	for _, disk := range domain.Disks {
		if disk.Source.Protocol != "rbd" {
			continue
		}
		auth := disk.Auth
		if auth.User == "" {
			auth = disk.Source.Auth
		}
		var monitors []string
		for _, host := range disk.Source.Hosts {
			monitors = append(monitors, strings.TrimSuffix(net.JoinHostPort(host.Name, host.Port), ":"))
		}
		pool, _, _ := strings.Cut(disk.Source.Name, "/")
		all = append(all, CephLogin{
			Pool: pool, Monitors: strings.Join(monitors, ","), Config: disk.Source.Config.File, User: auth.User, Secret: auth.Secret.UUID,
		})
	}
	return all, nil
}

// refusalScript takes the UUID of a secret, and arguments of rbd. If libvirt does not reveal the key, rbd uses the keyring
// that OpenNebula's drivers use.
const refusalScript = `key=$(timeout 3 virsh --quiet --connect qemu:///system secret-get-value "$0" 2>/dev/null) || exec rbd "$@"
printf %s "$key" | rbd --keyfile=- "$@"`

// The exit code of rbd is an errno.
const (
	exitBlocklisted = 108 // ESHUTDOWN
	exitTimedOut    = 110
)

// ErrCephSilent means that a probe has run, and Ceph has not responded in time.
var ErrCephSilent = errors.New("no response from Ceph")

// IsRefusedByCeph reports whether Ceph refuses a new client on this host because of its blocklist.
func (h Host) IsRefusedByCeph(ctx context.Context, login CephLogin) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, Limit)
	defer cancel()
	argv := []string{"sh", "-c", refusalScript, login.Secret, "--client_mount_timeout=4", "--rados_osd_op_timeout=4"}
	for _, option := range [][2]string{{"--mon_host", login.Monitors}, {"--conf", login.Config}, {"--id", login.User}} {
		if option[1] != "" {
			argv = append(argv, option[0]+"="+option[1])
		}
	}
	_, err := h.Run(ctx, append(argv, "namespace", "list", "--pool="+login.Pool)...) // one small read
	failed, hasExitCode := errors.AsType[*program.Error](err)
	switch {
	case hasExitCode && failed.Code == exitBlocklisted:
		return true, nil
	case err == nil:
		return false, nil
	case ctx.Err() != nil, hasExitCode && failed.Code == exitTimedOut:
		err = fmt.Errorf("%w: %w", ErrCephSilent, err)
	}
	return false, fmt.Errorf("probe pool %s: %w", login.Pool, err)
}
