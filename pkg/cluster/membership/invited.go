package membership

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/keepone-ha/keepone/pkg/cluster/pki"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
)

// bmcTimeout is the timeout for testing a new node's BMC. A slow BMC needs 2 s for each of about eight responses.
const bmcTimeout = 20 * time.Second

// Introduce tells an invited node about the cluster.
func (m *Members) Introduce(_ context.Context, req pki.JoinRequest, secretHash string) (*pki.Introduction, error) {
	state := m.state()
	if len(state.Nodes) == 0 {
		return nil, m.noState()
	}
	token := state.Tokens[req.TokenID]
	state.Now = max(state.Now, m.replica.Load().Now())
	if err := state.CheckInvitation(req.TokenID, secretHash); err != nil {
		return nil, rpc.Refuse("%s", rpc.Refusal(err))
	}
	if req.Level < state.Level {
		return nil, rpc.Refuse("the keepone of the new node is older than the cluster's: install the version of the other nodes there")
	}
	return &pki.Introduction{
		Name: token.Node, Spec: withoutSecrets(state.Spec), Members: state.NodeNames(),
		Ports: m.cfg.Ports, Ceph: m.ceph(), Wall: time.Now(),
	}, nil
}

// withoutSecrets returns the cluster, the nodes, and the networks and mappers of the services. The rest has
// passwords, or does not concern a new node.
func withoutSecrets(spec core.Spec) core.Spec {
	about := core.Spec{Cluster: spec.Cluster, Manager: spec.Manager, Timing: spec.Timing, Fencing: spec.Fencing}
	for _, node := range spec.Nodes {
		if node.BMC != nil {
			bmc := *node.BMC
			bmc.Password = ""
			node.BMC = &bmc
		}
		about.Nodes = append(about.Nodes, node)
	}
	for _, service := range spec.Services {
		about.Services = append(about.Services, core.ServiceSpec{
			Name: service.Name, Nodes: service.Nodes, Network: service.Network, Volume: core.VolumeSpec{Mapper: service.Volume.Mapper},
		})
	}
	return about
}

// commitInvited commits a new node together with its section of the cluster document. Nothing is
// committed if the node's BMC can't be used.
func (m *Members) commitInvited(ctx context.Context, join core.Join, req pki.JoinRequest) error {
	node := *req.Node
	if node.Name != req.Name {
		return rpc.Refuse("the new node is %s, and its section has the name %s", req.Name, node.Name)
	}
	join, err := m.describe(join, node)
	if err != nil { // before its BMC gets a request
		return err
	}
	if node.BMC != nil {
		if node.BMC, err = m.checkedBMC(ctx, node, req.Machine); err != nil {
			return err
		}
	}
	const attempts = 3 // another change of the document may come first
	for range attempts {
		if join, err = m.describe(join, node); err != nil {
			return err
		}
		err = m.cfg.Commit(ctx, join)
		if err == nil || m.state().Document.Version == join.Configure.Expect {
			return err
		}
	}
	return err
}

// describe adds the node's section to the command. It returns an error if the cluster would refuse
// the command.
func (m *Members) describe(join core.Join, node core.NodeSpec) (core.Join, error) {
	configure, err := m.cfg.AddNode(node)
	if err != nil {
		return join, err
	}
	join.Configure = &configure
	r := m.replica.Load()
	if _, err := core.Apply(r.State(), core.Entry{At: r.Now(), Command: join}); err != nil {
		return join, rpc.Refuse("%s", rpc.Refusal(err))
	}
	return join, nil
}

// checkedBMC returns the settings with which this node can use the BMC of a new one.
func (m *Members) checkedBMC(ctx context.Context, node core.NodeSpec, machine string) (*core.BMCSpec, error) {
	ctx, cancel := context.WithTimeout(ctx, bmcTimeout)
	defer cancel()
	bmc, err := m.cfg.CheckBMC(ctx, node, machine)
	if err != nil {
		return nil, rpc.Refuse("%s can't use the BMC of %s (%s): %v", m.cfg.Self, node.Name, node.BMC.Address, err)
	}
	return &bmc, nil
}

// ceph returns the settings of this node's Ceph client, with the user that it currently has.
func (m *Members) ceph() pki.Ceph {
	ceph := m.cfg.Ceph
	if m.cfg.CephUser != nil {
		ceph.User, ceph.Keyring = m.cfg.CephUser()
	}
	return ceph
}

// cephFiles reads the files of this node's Ceph client.
func (m *Members) cephFiles() *pki.CephFiles {
	var files pki.CephFiles
	ceph := m.ceph()
	for path, text := range map[string]*[]byte{ceph.Conf: &files.Conf, ceph.Keyring: &files.Keyring} {
		var err error
		if *text, err = os.ReadFile(path); err != nil {
			files.Problem = fmt.Sprintf("%s can't read %s: %v", m.cfg.Self, path, errors.Unwrap(err))
		}
	}
	return &files
}
