package doctor

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
	"github.com/keepone-ha/keepone/pkg/storage"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
	"github.com/keepone-ha/keepone/pkg/storage/takeover"
)

// imageProblem returns why no node of the cluster can start a service on an RBD image, or "" if one can.
func imageProblem(image storage.Image, state core.State, svc core.ServiceSpec) string {
	name := svc.Volume.Name()
	switch {
	case storage.IsLeft(image.Adoption):
		return "image " + name + " " + storage.LeftReason(image.Making)
	case image.Adoption == storage.AdoptionUndone:
		return fmt.Sprintf("image %s is left over from an adoption that was undone, and the old front-end is running: `rbd snap purge %[1]s` and `rbd rm %[1]s` remove it before another adoption. "+
			"Without Ceph's admin key, add --id and keepone's Ceph user", name)
	case image.Adoption != "":
		return fmt.Sprintf("image %s is incomplete: an adoption of a running front-end has been filling it since %s. `keepone adopt` continues it, on the node where it began", name, image.Making)
	case image.Making != "" && len(image.Watchers) > 0:
		return fmt.Sprintf("image %s is being created since %s by %s: the service can start once that is done", name, image.Making, strings.Join(image.Watchers, ", "))
	case image.Making != "":
		return fmt.Sprintf("image %s is incomplete, its creation at %s was interrupted: repeat `keepone volume create %[3]s --size SIZE --from TARBALL` or `keepone volume restore %[3]s`", name, image.Making, svc.Name)
	case image.Size == 0:
		return fmt.Sprintf("image %s has size 0: it was never filled, or was truncated; restore it", name)
	case image.Copy:
		return storage.CopyReason(name)
	case image.Snapshots > ceph.MappableSnapshots && svc.Volume.Mapper != "librbd":
		return fmt.Sprintf("image %s has %d snapshots, and the kernel maps no image with more than %d: remove some, `rbd snap ls %[1]s` lists them",
			name, image.Snapshots, ceph.MappableSnapshots)
	}
	service := state.Services[svc.Name]
	for _, owner := range image.Owners {
		if owner == image.JobClient && !slices.Contains(image.Watchers, owner) {
			continue // the job was interrupted, and a start cuts it off
		}
		if !inCluster(owner, state) {
			return fmt.Sprintf("image %s is locked by %s, which is not in this cluster: stop the client there, or run `keepone volume claim %s`", name, owner, svc.Name)
		}
		if service.Grant == nil && len(service.LostClients) == 0 {
			return fmt.Sprintf("image %s is locked by %s, but no node holds the service: wait for a volume job to finish there; "+
				"otherwise `rbd device list` and `rbd device unmap` there; if nothing is mapped, `keepone volume claim %s`", name, owner, svc.Name)
		}
	}
	return ""
}

// inCluster reports whether a storage client belongs to a node of the cluster.
func inCluster(client string, state core.State) bool {
	at, ok := takeover.ParseAddress(client)
	if !ok {
		return false
	}
	for _, node := range state.Spec.Nodes {
		if slices.Contains(node.Links, at.IP) {
			return true
		}
	}
	for _, service := range state.Services {
		if service.Grant != nil && slices.Contains(service.Grant.Clients, client) {
			return true
		}
	}
	return false
}

// addressProblem returns a problem if Ceph sees this node at an address that is not among its links. I6: the other
// nodes identify a holder's storage clients by its links, and cut off these addresses.
func addressProblem(client string, links []netip.Addr) string {
	at, ok := takeover.ParseAddress(client)
	if !ok || slices.Contains(links, at.IP) {
		return ""
	}
	return fmt.Sprintf("Ceph sees this node at %s, which is not one of its links, so its storage clients could not be cut off: add that address as a link "+
		"(/usr/share/doc/keepone/how-to/repair-a-node.md, \"Add a link\"), or route the traffic to Ceph over a link", at.IP)
}

// manySnapshots returns the number of the image's snapshots if more are a risk, and 0 otherwise.
func manySnapshots(image storage.Image) int {
	if image.Snapshots < ceph.ManySnapshots {
		return 0
	}
	return image.Snapshots
}

// snapshots checks that each image can get more snapshots.
func (e *examination) snapshots() {
	for _, svc := range e.state.Spec.Services {
		if storageOf(svc.Volume).inCeph {
			l := line{what: "snapshots of " + string(svc.Name), fine: "the image has room for more"}
			e.report(l, findings(e.status, status.KindSnapshots, svc.Name)...)
		}
	}
}
