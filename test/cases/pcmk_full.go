package cases

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/lab"
)

func init() {
	addBothStyles("volume-full", managedKind{cib: oneFailure, edit: fewInodes}, managedVolumeFull)
}

// fewInodes leaves some hundred of the 65,536 inodes of ext4 on 256 MB free. Using up all of them
// while the service runs would take many minutes, because each new file waits for the disk.
func fewInodes(c *cluster) { c.emptyFiles = 65000 }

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
func managedVolumeFull(ctx context.Context, m *managed) error {
	before, err := m.stand(ctx)
	if err != nil {
		return err
	}
	client, written, err := m.writing(ctx)
	if err != nil {
		return err
	}
	defer client.Stop()
	// The start needs many inodes, because some of the records' journals may be free again by then. While the files of a
	// start are recorded, a deleted file keeps its inode for a moment.
	more := "lxc.mount.entry = tmpfs " + strings.Repeat("needed/", 20) + "here tmpfs defaults,create=dir 0 0"
	script := fmt.Sprintf("echo '%s' >>/var/lib/keepone/volumes/%s/config", more, service)
	if err := m.crm(ctx, before.node, "sh", "-c", script); err != nil {
		return err
	}
	// Some bytes are always left for a directory, inodes are not. One becomes free whenever a
	// record's journal is deleted.
	const fill = "mkdir /root/fill; i=0; full=0; while [ $full -lt 3 ]; do if (: >/root/fill/$i); then i=$((i+1)); else full=$((full+1)); sleep 1; fi; done"
	if err := m.inside(ctx, before.node, "/bin/sh", "-c", fill); err != nil {
		return err
	}
	if err := m.crm(ctx, before.node, "kill", "-9", fmt.Sprint(before.init)); err != nil {
		return err
	}
	if err := m.saysFull(ctx, before.node); err != nil {
		return err
	}
	top := m.resources()[len(m.resources())-1]
	if err := errors.Join(m.freeSpace(ctx), m.pcs(ctx, "resource", "cleanup"), m.pcs(ctx, "resource", "enable", m.resource(), top)); err != nil {
		return err
	}
	if err := errors.Join(m.awaitManaged(ctx, managedBound), written()); err != nil {
		return err
	}
	_, err = m.stand(ctx)
	return errors.Join(err, m.nothingShot())
}

// saysFull waits until every node but one has failed, and checks that no more starts follow.
func (m *managed) saysFull(ctx context.Context, but *lab.Node) error {
	const words = "volume is full" // a card begins a sentence with it
	count := func() (failures int, nodes map[string]bool, err error) {
		events, err := m.history(ctx, m.anyUp())
		nodes = map[string]bool{}
		for _, e := range events {
			if e.Kind == "failed" && strings.Contains(e.Reason, words) {
				nodes[e.Node] = true
				failures++
			}
		}
		return failures, nodes, err
	}
	if err := await(ctx, managedBound, "a start that failed on every node", func() error {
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
	if err := errors.Join(m.says(ctx, words, "crm_mon", "-1"), m.shows(ctx, words), pass(ctx, 5*time.Second)); err != nil {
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
func (m *managed) freeSpace(ctx context.Context) error {
	if m.style == styleOne {
		return errors.Join(m.pcs(ctx, "resource", "disable", m.resource(), "--wait=30"),
			m.crm(ctx, m.anyUp(), "sh", "-c", byHand("rm -r /var/lib/keepone/volumes/one/rootfs/root/fill")))
	}
	if err := errors.Join(m.pcs(ctx, "resource", "disable", m.resource()), m.pcs(ctx, "resource", "cleanup")); err != nil {
		return err
	}
	return await(ctx, managedBound, "space in the volume", func() error {
		var errs []error
		for _, n := range m.Nodes() {
			_, err := n.Exec(ctx, "rm", "-r", "/var/lib/keepone/volumes/"+service+"/rootfs/root/fill")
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
