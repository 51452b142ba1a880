package machine

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/ipmi"
	"github.com/keepone-ha/keepone/pkg/driver/localbmc"
	"github.com/keepone-ha/keepone/pkg/install/dialogue"
)

// bmcUser is the name of the user that keepone creates in each BMC.
const bmcUser = "keepone"

// bmcQuestions asks for the settings of this node's BMC. It reads most of them from the BMC itself.
type bmcQuestions struct {
	c       *console.Console
	a       *dialogue.Answers
	cluster core.Spec
	open    func(context.Context) (localbmc.BMC, error)
	login   func(context.Context, core.BMCSpec) (guid string, err error) // over the network
	links   []netip.Addr                                                 // of this node
	machine string                                                       // system UUID
}

func newBMCQuestions(a *dialogue.Answers, cluster core.Spec, links []netip.Addr) *bmcQuestions {
	return &bmcQuestions{c: a.Console, a: a, cluster: cluster, open: localbmc.Open, login: logIn, links: links, machine: SystemUUID()}
}

// ask returns nil for a node without a BMC. If the BMC refuses the answers, an operator can correct
// them.
func (q *bmcQuestions) ask(ctx context.Context) (*core.BMCSpec, error) {
	for {
		spec, works, err := q.askOnce(ctx)
		if err != nil || works {
			return spec, err
		}
		again, err := q.a.Again(ctx, "bmc-again", "correct the BMC's address, user and password")
		if err != nil || !again {
			return spec, err
		}
		q.a.Propose("bmc-address", spec.Address)
		q.a.Propose("bmc-user", spec.User)
	}
}

// askOnce returns the settings, and false if they are known to be wrong.
func (q *bmcQuestions) askOnce(ctx context.Context) (spec *core.BMCSpec, works bool, err error) {
	var local localbmc.BMC
	var ports []localbmc.Port
	if _, given := q.a.Given["bmc-address"]; !given {
		local, ports = q.read(ctx)
		if len(ports) > 0 && ports[0].Address.IsValid() && !q.mayLogIn() {
			q.c.Notice("This node has a BMC (%s), but there is no password for it: without a BMC in the cluster document no other node can power this one off. "+
				"Add a [node.bmc] later, or set bmc-create-user = true in an answers file.", ports[0].Address)
			return nil, true, nil
		}
	}
	address, err := q.address(ctx, ports)
	if err != nil || address == "" {
		return nil, true, err
	}
	spec = &core.BMCSpec{Address: address, CipherSuite: 17}
	i := slices.IndexFunc(ports, func(p localbmc.Port) bool { return p.Address.IsValid() && p.Address.String() == address })
	if i < 0 {
		if err := q.typedUser(ctx, spec); err != nil {
			return spec, true, err
		}
		guid, works, err := q.tryLogin(ctx, spec) // it also finds the cipher suite
		if err == nil && works && q.a.Asks {
			err = q.offerGUID(ctx, spec, guid)
		}
		return spec, works, err
	}
	spec.CipherSuite = ports[i].CipherSuite()
	q.warnOfPort(ports[i])
	if err := q.newUser(ctx, local, ports[i], spec); err != nil {
		return nil, false, err
	}
	created := spec.Password != ""
	if !created {
		if err := q.typedUser(ctx, spec); err != nil {
			return nil, false, err
		}
	}
	spec.GUID = q.uniqueGUID(local.GUID(ctx))
	guid, works, err := q.tryLogin(ctx, spec)
	if created && spec.GUID == "" {
		// Only this machine's BMC has the new password, so the GUID is its own.
		spec.GUID = q.uniqueGUID(guid)
	}
	return spec, works, err
}

// offerGUID adds the GUID that the BMC reported over the network, if it certainly belongs to this machine: it
// equals the system UUID, or the operator confirms it. I3: with the GUID of another machine, a fence would power
// off that machine and count this one as harmless.
func (q *bmcQuestions) offerGUID(ctx context.Context, spec *core.BMCSpec, guid string) error {
	guid = q.uniqueGUID(guid)
	if guid == "" {
		return nil
	}
	if ipmi.SameGUID(guid, q.machine) {
		spec.GUID = guid
		return nil
	}
	agreed, err := q.a.Doubt(ctx, "bmc-guid", fmt.Sprintf("The BMC reports the GUID %s. Add it to the cluster document, so that keepone notices if another machine's BMC gets this address? "+
		"Only if you are certain that %s is the BMC of this machine", guid, spec.Address))
	if agreed {
		spec.GUID = guid
	}
	return err
}

// mayLogIn reports whether a password is available: from a prompt, from the answers file, or by creating a user.
func (q *bmcQuestions) mayLogIn() bool {
	mayCreateUser := q.a.Given["bmc-create-user"] == "true" || q.a.Given["bmc-create-user"] == "yes"
	return q.a.Asks || q.a.Given["bmc-password"] != "" || mayCreateUser
}

// read returns the BMC's network ports. If the BMC can't be read, it prints the reason at a terminal only, because
// the machine may have no BMC.
func (q *bmcQuestions) read(ctx context.Context) (localbmc.BMC, []localbmc.Port) {
	local, err := q.open(ctx)
	var ports []localbmc.Port
	if err == nil {
		ports, err = local.Ports(ctx)
	}
	if err != nil && q.mayLogIn() {
		q.c.Notice("The BMC's settings can't be read: %v.", err)
	}
	return local, ports
}

func (q *bmcQuestions) address(ctx context.Context, ports []localbmc.Port) (string, error) {
	question := dialogue.Question{Key: "bmc-address", Text: "Address of this node's BMC, or none", Check: q.checkAddress}
	var found []string
	for _, port := range ports {
		if !port.Address.IsValid() {
			continue
		}
		if question.Proposal == "" {
			question.Proposal = port.Address.String()
		}
		found = append(found, fmt.Sprintf("%s on channel %d", port.Address, port.Channel))
	}
	if len(found) > 0 {
		question.Source = "from /dev/ipmi0: " + strings.Join(found, ", ")
	} else if len(ports) > 0 {
		q.c.Notice("The BMC has no address. Set a fixed one in its web interface or in the BIOS setup, or with "+
			"`ipmitool lan set %[1]d ipsrc static` and `ipmitool lan set %[1]d ipaddr ADDRESS`.", ports[0].Channel)
	}
	address, err := q.a.Text(ctx, question)
	if strings.EqualFold(address, "none") {
		address = ""
	}
	return address, err
}

func (q *bmcQuestions) checkAddress(address string) error {
	for _, node := range q.cluster.Nodes {
		if node.BMC != nil && address != "" && node.BMC.Address == address {
			return fmt.Errorf("%s is the BMC of node %s", address, node.Name)
		}
	}
	addr, err := netip.ParseAddr(address)
	if err != nil {
		return nil // a name, or an address with a port
	}
	if addr.IsUnspecified() {
		return errors.New("the BMC has no address yet: set one in its web interface")
	}
	if used := usedBy(q.cluster, addr); used != "" {
		return fmt.Errorf("%s is %s. The BMC has an address of its own", address, used)
	}
	if slices.Contains(q.links, addr) {
		return fmt.Errorf("%s is the address of this node itself. Its BMC has an address of its own", address)
	}
	return nil
}

// usedBy returns which node or service of the cluster has an address, or "".
func usedBy(cluster core.Spec, addr netip.Addr) string {
	for _, node := range cluster.Nodes {
		if slices.Contains(node.Links, addr) {
			return fmt.Sprintf("an address of node %s", node.Name)
		}
	}
	for _, service := range cluster.Services {
		for _, prefix := range service.Network.Addresses {
			if prefix.Addr() == addr {
				return fmt.Sprintf("the address of service %s", service.Name)
			}
		}
	}
	return ""
}

func (q *bmcQuestions) warnOfPort(port localbmc.Port) {
	if port.Disabled {
		q.c.Notice("IPMI over LAN is disabled in the BMC. Enable it in its web interface, or with `ipmitool lan set %d access on`.", port.Channel)
	}
	if port.DHCP {
		q.c.Notice("The BMC gets its address by DHCP. If it changes, this node can't be fenced: set a fixed one in the BMC's web interface, or reserve it in the DHCP server.")
	}
}

// newUser offers to create the user keepone, or to change the password of an existing one. It sets
// user and password in spec if that is done.
func (q *bmcQuestions) newUser(ctx context.Context, local localbmc.BMC, port localbmc.Port, spec *core.BMCSpec) error {
	if _, given := q.a.Given["bmc-password"]; given {
		return nil
	}
	text := "Create the user " + bmcUser + " with the privilege OPERATOR in the BMC?"
	known, err := local.HasUser(ctx, port, bmcUser)
	if known {
		text = "The BMC has a user " + bmcUser + " already. Give it a new password and the privilege OPERATOR?"
	}
	if err == nil {
		agreed, refused := q.a.Agree(ctx, "bmc-create-user", text)
		if refused != nil || !agreed {
			return refused
		}
		password := localbmc.NewPassword()
		if err = local.SetUser(ctx, port, bmcUser, password); err == nil {
			spec.User, spec.Password = bmcUser, password
			return nil
		}
	}
	q.c.Notice("%v. Create a user with the privilege OPERATOR in the BMC's web interface, with a password of at most 16 bytes.", err)
	return nil
}

func (q *bmcQuestions) typedUser(ctx context.Context, spec *core.BMCSpec) (err error) {
	if spec.User, err = q.a.Text(ctx, dialogue.Question{Key: "bmc-user", Text: "User of the BMC", Proposal: bmcUser}); err != nil {
		return err
	}
	for {
		spec.Password, err = q.a.Password(ctx, dialogue.Question{Key: "bmc-password", Text: "Password of the BMC's user " + spec.User})
		if err != nil || spec.Password != "" {
			return err
		}
		q.c.Notice("a password is needed")
	}
}

// uniqueGUID returns the GUID, or "" if another BMC of the cluster reports the same one. Some models have one GUID
// for all boards.
func (q *bmcQuestions) uniqueGUID(guid string) string {
	for _, node := range q.cluster.Nodes {
		if node.BMC != nil && ipmi.SameGUID(guid, node.BMC.GUID) {
			return ""
		}
	}
	return guid
}

// tryLogin logs in to the BMC over the network. It returns the GUID that the BMC reports, and false if the
// settings are certainly wrong. An unreachable BMC is acceptable: many share a network card with their node and
// can't be reached from it, and only the other nodes need them.
func (q *bmcQuestions) tryLogin(ctx context.Context, spec *core.BMCSpec) (guid string, works bool, err error) {
	guid, err = q.login(ctx, *spec)
	if errors.Is(err, ipmi.ErrCipher) && spec.CipherSuite != 3 {
		other := *spec
		other.CipherSuite = 3
		if found, retry := q.login(ctx, other); retry == nil {
			spec.CipherSuite = 3
			guid, err = found, nil
		}
	}
	switch {
	case ctx.Err() != nil:
		return "", false, ctx.Err()
	case errors.Is(err, ipmi.ErrUnreachable):
		q.c.Notice("This node can't reach its own BMC, %s, over the network. If the address is right, both share a network card, as usual. "+
			"`keepone fence check` shows whether the other nodes can.", spec.Address)
		return "", true, nil
	case err != nil:
		next := ""
		if !q.a.Asks {
			next = " `keepone fence check` shows when it does."
		}
		q.c.Notice("The BMC at %s does not work over the network yet: %v.%s", spec.Address, err, next)
		return "", false, nil
	case spec.GUID != "" && guid != "" && !ipmi.SameGUID(guid, spec.GUID):
		err := fmt.Errorf("the BMC at %s belongs to another machine: it has the GUID %s, this machine's BMC has %s. Correct the address of one of them",
			spec.Address, guid, spec.GUID)
		if !q.a.Asks {
			return "", false, fmt.Errorf("%w: %w", console.ErrRefused, err)
		}
		q.c.Notice("%v.", err)
		return "", false, nil
	}
	return guid, true, nil
}

// logIn tests everything that a fence needs except the power-off itself.
func logIn(ctx context.Context, spec core.BMCSpec) (string, error) {
	bmc, err := ipmi.New(ipmi.Config{
		Address: spec.Address, User: spec.User, Password: ipmi.Password(spec.Password), CipherSuite: spec.CipherSuite,
	})
	if err != nil {
		return "", err
	}
	defer bmc.Close()
	report, err := bmc.Check(ctx)
	return report.GUID, err
}
