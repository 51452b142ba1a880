package pacemaker

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/pcmk"
	"github.com/keepone-ha/keepone/test/lab"
)

// fewInodes leaves some hundred of the 65,536 inodes of ext4 on 256 MB free. Using up all of them
// while the service runs would take many minutes, because each new file waits for the disk.
func fewInodes(c *harness.Cluster) { c.EmptyFiles = 65000 }

// oneFailure moves the service after one failed start, and remembers the failure for longer than a
// case.
func oneFailure(cib string) string {
	return strings.NewReplacer(
		`name="migration-threshold" value="3"`, `name="migration-threshold" value="1"`, `name="attempts" value="3"`, `name="attempts" value="1"`,
	).Replace(cib)
}

// managedVolumeFull: the container needs space to start, and its volume is full. Each node tries
// once, except for the last holder. Pacemaker, keepone's status and its history say why. With space
// again the service returns with all records.
func managedVolumeFull(ctx context.Context, m *pcmk.Managed) error {
	before, err := m.Stand(ctx)
	if err != nil {
		return err
	}
	client, written, err := m.Writing(ctx)
	if err != nil {
		return err
	}
	defer client.Stop()
	// The start needs many inodes, because some of the records' journals may be free again by then. While the files of a
	// start are recorded, a deleted file keeps its inode for a moment.
	more := "lxc.mount.entry = tmpfs " + strings.Repeat("needed/", 20) + "here tmpfs defaults,create=dir 0 0"
	script := fmt.Sprintf("echo '%s' >>/var/lib/keepone/volumes/%s/config", more, harness.Service)
	if err := m.CRM(ctx, before.Node, "sh", "-c", script); err != nil {
		return err
	}
	// Some bytes are always left for a directory, inodes are not. One becomes free whenever a
	// record's journal is deleted.
	const fill = "mkdir /root/fill; i=0; full=0; while [ $full -lt 3 ]; do if (: >/root/fill/$i); then i=$((i+1)); else full=$((full+1)); sleep 1; fi; done"
	if err := m.Inside(ctx, before.Node, "/bin/sh", "-c", fill); err != nil {
		return err
	}
	if err := m.CRM(ctx, before.Node, "kill", "-9", fmt.Sprint(before.Init)); err != nil {
		return err
	}
	if err := saysFull(ctx, m, before.Node); err != nil {
		return err
	}
	top := m.Resources()[len(m.Resources())-1]
	if err := errors.Join(freeSpace(ctx, m), m.Pcs(ctx, "resource", "cleanup"), m.Pcs(ctx, "resource", "enable", m.Resource(), top)); err != nil {
		return err
	}
	if err := errors.Join(m.AwaitManaged(ctx, pcmk.Bound), written()); err != nil {
		return err
	}
	_, err = m.Stand(ctx)
	return errors.Join(err, pcmk.NothingShot(m.Cluster))
}

// saysFull waits until every node but one has failed, and checks that no more starts follow.
func saysFull(ctx context.Context, m *pcmk.Managed, but *lab.Node) error {
	const words = "volume is full" // a card begins a sentence with it
	count := func() (failures int, nodes map[string]bool, err error) {
		events, err := m.History(ctx, m.AnyUp())
		nodes = map[string]bool{}
		for _, e := range events {
			if e.Kind == "failed" && strings.Contains(e.Reason, words) {
				nodes[e.Node] = true
				failures++
			}
		}
		return failures, nodes, err
	}
	if err := harness.Await(ctx, pcmk.Bound, "a start that failed on every node", func() error {
		_, nodes, err := count()
		for _, n := range m.Nodes() {
			if err == nil && n != but && !nodes[n.Name] {
				err = fmt.Errorf("only on %v", nodes)
			}
		}
		return err
	}); err != nil {
		return err
	}
	if err := errors.Join(says(ctx, m, words, "crm_mon", "-1"), m.Shows(ctx, words), harness.Pass(ctx, 5*time.Second)); err != nil {
		return err
	}
	failures, nodes, err := count()
	if most := 2 * len(m.Nodes()); err == nil && failures > most {
		err = fmt.Errorf("%d failed starts on %v: expected %d at most", failures, nodes, most)
	}
	return err
}

// freeSpace frees space as an operator does when the container can't start: the container stays
// disabled, and the volume is mounted.
func freeSpace(ctx context.Context, m *pcmk.Managed) error {
	if m.Style == pcmk.StyleOne {
		return errors.Join(m.Pcs(ctx, "resource", "disable", m.Resource(), "--wait=30"),
			m.CRM(ctx, m.AnyUp(), "sh", "-c", byHand("rm -r /var/lib/keepone/volumes/one/rootfs/root/fill")))
	}
	if err := errors.Join(m.Pcs(ctx, "resource", "disable", m.Resource()), m.Pcs(ctx, "resource", "cleanup")); err != nil {
		return err
	}
	return harness.Await(ctx, pcmk.Bound, "space in the volume", func() error {
		var errs []error
		for _, n := range m.Nodes() {
			_, err := n.Exec(ctx, "rm", "-r", "/var/lib/keepone/volumes/"+harness.Service+"/rootfs/root/fill")
			if err == nil {
				return nil
			}
			errs = append(errs, err)
		}
		return errors.Join(errs...)
	})
}

// byHand returns a script that mounts the volume with its agent, without Pacemaker, and runs a
// command.
func byHand(do string) string {
	return `set -e
export OCF_ROOT=/usr/lib/ocf OCF_RESOURCE_INSTANCE=by-hand OCF_RESKEY_service=one OCF_RESKEY_CRM_meta_timeout=30000
rbd=/usr/lib/ocf/resource.d/keepone/rbd
$rbd start && $rbd promote
mount /run/keepone/dev/one /var/lib/keepone/volumes/one
` + do + `
umount /var/lib/keepone/volumes/one
$rbd demote && $rbd stop`
}
