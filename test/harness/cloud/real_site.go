package cloud

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/lab"
)

// This file gives a real OpenNebula the hosts, datastores, network and image that the stand-in has from its start.

// realSite contains the objects that the lab has created in a real OpenNebula.
type realSite struct {
	firstHost       int
	systemDatastore int
	network         int
	guest           string // lines of a VM's template
}

// addRealHosts makes the nodes hosts, and creates what a VM needs.
func (s *Estate) addRealHosts(ctx context.Context) error {
	return harness.InTurn(
		func() error { return s.AddCephForHosts(ctx) },
		func() error { return s.AddHypervisors(ctx) },
		func() error { return harness.Each(s.Lab.Nodes(), func(n *lab.Node) error { return awaitSSH(ctx, n) }) },
		func() error { return s.allocateHosts(ctx) },
		func() error { return s.addDatastoresAndGuest(ctx) },
		func() error { return s.AwaitHosts(ctx) },
	)
}

func awaitSSH(ctx context.Context, n *lab.Node) error {
	return harness.Await(ctx, BootLimit, "sshd on "+n.Name, func() error {
		conn, err := (&net.Dialer{Timeout: time.Second}).DialContext(ctx, "tcp", n.Address(0)+":22")
		if err != nil {
			return err
		}
		return conn.Close()
	})
}

func (s *Estate) allocateHosts(ctx context.Context) error {
	for _, n := range s.Lab.Nodes() {
		id, err := s.Allocate(ctx, "host", n.Name, "kvm", "kvm", 0)
		if err != nil {
			return err
		}
		if n.Index == 1 {
			s.site.firstHost = id
		}
	}
	return nil
}

func (s *Estate) addDatastoresAndGuest(ctx context.Context) error {
	const localDatastore, defaultCluster = 0, 0
	var names []string
	for _, n := range s.Lab.Nodes() {
		names = append(names, n.Name)
	}
	onCeph := fmt.Sprintf("TM_MAD = ceph\nDISK_TYPE = RBD\nPOOL_NAME = %s\nCEPH_HOST = %q\nCEPH_USER = libvirt\nCEPH_SECRET = %q\nBRIDGE_LIST = %q\n",
		lab.VMPool, strings.Join(s.CephMonitors(), " "), lab.LibvirtSecret, strings.Join(names, " "))
	images, err := s.Allocate(ctx, "datastore", onCeph+"NAME = lab-images\nDS_MAD = ceph\nSAFE_DIRS = /var/tmp", defaultCluster)
	if err != nil {
		return err
	}
	if s.site.systemDatastore, err = s.Allocate(ctx, "datastore", onCeph+"NAME = lab-system\nTYPE = SYSTEM_DS", defaultCluster); err != nil {
		return err
	}
	if _, err := s.Oned(ctx, "one.datastore.enable", localDatastore, false); err != nil {
		return err
	}
	const network = "NAME = lab\nVN_MAD = fw\nBRIDGE = svc0\nCONF = \"keep_empty_bridge=true\"\nAR = [ TYPE = IP4, IP = 10.77.0.150, SIZE = 100 ]"
	if s.site.network, err = s.Allocate(ctx, "vn", network, defaultCluster); err != nil {
		return err
	}
	image, err := s.addImage(ctx, images)
	s.site.guest = fmt.Sprintf("MEMORY = 32\nOS = [ ARCH = x86_64, MACHINE = pc ]\nCONTEXT = [ NETWORK = YES ]\nDISK = [ IMAGE_ID = %d ]\n%s\n", image, s.NIC())
	return err
}

// SystemDatastore returns the ID of the system datastore on Ceph.
func (o *Cloud) SystemDatastore() int { return cmp.Or(o.site.systemDatastore, standInDatastore) }

// NIC returns the attribute for a network interface of a VM.
func (o *Cloud) NIC() string {
	return fmt.Sprintf("NIC = [ NETWORK_ID = %d, MODEL = virtio ]", o.site.network)
}

// addImage uploads the guest's disk, and waits until VMs can use it.
func (s *Estate) addImage(ctx context.Context, datastore int) (id int, err error) {
	const imageReady, skipCapacityCheck = 1, true
	id, err = s.Allocate(ctx, "image", "NAME = lab-guest\nDEV_PREFIX = vd\nPATH = "+lab.GuestImage, datastore, skipCapacityCheck)
	if err != nil {
		return 0, err
	}
	return id, harness.Await(ctx, BootLimit, "the upload of the guest's image", func() error {
		var image struct {
			State int    `xml:"STATE"`
			Error string `xml:"TEMPLATE>ERROR"`
		}
		err := s.Read(ctx, &image, "one.image.info", id)
		if err == nil && image.State != imageReady {
			err = fmt.Errorf("it has the state %d: %s", image.State, image.Error)
		}
		return err
	})
}
