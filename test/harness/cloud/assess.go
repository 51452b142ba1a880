package cloud

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/lab"
)

// Assessment is a part of the output of `keepone assess -o json`.
type Assessment struct {
	Incomplete bool
	Unchecked  []string
	VMs        opennebula.ProtectionCounts
	Hosts      []struct {
		Name, Ceph  string
		WithoutRoom int
		VMs         []opennebula.VMProtection
	}
}

// PrepareAssessment puts the static program into the front-end's container, which then stands for a front-end without keepone.
// The hosts get the Ceph key that OpenNebula's manual puts there. It returns the node with the container.
func (s *Estate) PrepareAssessment(ctx context.Context) (*lab.Node, error) {
	holder, _, err := s.Holder(ctx, s.AnyUp())
	if err != nil {
		return nil, err
	}
	keyring, err := s.Ceph(ctx, "auth", "get-or-create", "client.libvirt", "mon", "profile rbd", "osd", "profile rbd pool="+lab.VMPool)
	if err != nil {
		return nil, err
	}
	for _, n := range s.Lab.Nodes() {
		err = errors.Join(err, harness.Write(n, "/etc/ceph/ceph.client.libvirt.keyring", keyring+"\n"))
	}
	const root = "/var/lib/keepone/volumes/" + harness.Service + "/rootfs"
	_, notCopied := harness.Sh(ctx, holder, fmt.Sprintf("cp %s %s/root/ && mkdir -p %[2]s/etc/one && echo 'PORT = 2633' >%[2]s/etc/one/oned.conf", s.Program(), root))
	return holder, errors.Join(err, notCopied, s.Inside(ctx, holder, "/bin/busybox", "--install", "-s", "/bin"))
}

// AssessText runs `keepone assess` in the front-end. Its exit code is ignored, because the container has no systemd.
func (s *Estate) AssessText(ctx context.Context, holder *lab.Node, args ...string) string {
	out, _ := s.Keepone(ctx, holder, append([]string{"service", "shell", harness.Service, "--", "/root/keepone", "assess"}, args...)...)
	return out
}

// Assess is AssessText with the output as JSON.
func (s *Estate) Assess(ctx context.Context, holder *lab.Node) (Assessment, error) {
	var found Assessment
	out := s.AssessText(ctx, holder, "-o", "json")
	if err := json.NewDecoder(strings.NewReader(out)).Decode(&found); err != nil {
		return found, fmt.Errorf("keepone assess prints %q: %w", out, err)
	}
	return found, nil
}
