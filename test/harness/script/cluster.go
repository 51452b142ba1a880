package script

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strconv"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/cloud"
	"github.com/keepone-ha/keepone/test/harness/pcmk"
	"github.com/keepone-ha/keepone/test/lab"
	"golang.org/x/sys/unix"
)

// scriptCluster is the cluster of a script, and what the script has begun in it.
type scriptCluster struct {
	c        *harness.Cluster
	m        *pcmk.Managed // nil without Pacemaker, and before form
	endTwins func() error
	estate   *cloud.Estate // nil before cloud

	launched  *lab.Process
	client    *lab.Client
	written   func() error
	observed  *harness.Observation
	takeover  harness.Takeover
	processes *shown
}

// The commands of scripts that form a cluster, break it, and check its service.
func init() {
	maps.Copy(scriptCommands, map[string]scriptCommand{
		"document": {args: 2, do: (*script).editDocument},
		"form":     {do: (*script).form},
		"node-file": {args: 1, do: doOnNodes(func(s *script, n *lab.Node, _ []string) error {
			return harness.Write(n, harness.NodeFile, s.c.NodeFileText(n))
		})},
		"admit":   {args: 2, do: doOnNodes((*script).admit)},
		"boot":    {args: 1, do: doOnNodes(func(s *script, n *lab.Node, _ []string) error { return harness.Boot(s.ctx, n) })},
		"tarball": {args: 1, do: doOnNodes((*script).tarball)},

		"do":    {args: 2, do: (*script).fault},
		"roles": {do: (*script).roles},
		"stand": {do: (*script).stand},
		"await": {args: 1, do: (*script).await},
		"stays": {do: (*script).stays},
		"told":  {args: 2, do: func(s *script, args []string) error { return s.c.Told(s.ctx, args[0], args[1:]...) }},

		"client":      {args: 1, do: (*script).useClient},
		"observe":     {do: (*script).observe},
		"undisturbed": {args: 1, do: (*script).undisturbed},
		"moved":       {do: (*script).moved},
		"failover":    {args: 1, around: withDuration((*script).failover)},
		"explained":   {args: 1, do: func(s *script, args []string) error { return harness.Explained(s.takeover, args[0]) }},
		"secrets":     {args: 1, do: (*script).secrets},
	})
}

// plan gives the script a cluster that exists only as a document, or the shared one.
func (s *script) plan(t *lab.T) error {
	s.c = harness.Planned(t.Lab)
	s.c.VolumeSize = s.lab.volumeSize
	if s.m, _ = t.Formed.(*pcmk.Managed); s.m != nil {
		s.c = s.m.Cluster
	}
	if s.lab.clients {
		if err := t.AddClients(s.ctx); err != nil {
			return err
		}
		harness.AmongClients(s.c)
	}
	s.set("nodes", nodeList(s.c.Nodes()))
	s.set("address", s.c.Address)
	s.set("document", s.c.Document)
	s.set("password", harness.FrontendPassword)
	return nil
}

// end returns an error if two nodes had processes of the service at once, or if a virtual machine ran twice.
func (s *script) end() error {
	if s.estate != nil {
		s.logf("log of the front-end:\n%s", s.estate.Log(s.ctx))
		return neverTwice(s.estate)
	}
	if s.endTwins == nil {
		return nil
	}
	return s.endTwins()
}

// condition evaluates [NAME] at the beginning of a line.
func (s *script) condition(name string) (bool, error) {
	switch name {
	case pcmk.StyleOne, pcmk.StylePromotable:
		return s.lab.pacemaker == name, nil
	case "ext4-grows": // Linux grows a mounted ext4 only with this capability
		allowed, err := unix.PrctlRetInt(unix.PR_CAPBSET_READ, unix.CAP_SYS_RESOURCE, 0, 0, 0)
		return allowed != 0, err
	case "aes256k": // a Ceph that has keys of this type generates them by default
		key, err := lab.RunTool(s.ctx, "ceph-authtool", "--gen-print-key")
		return strings.HasPrefix(key, "Ag"), err
	}
	return false, errors.New("unknown")
}

func (s *script) editDocument(args []string) (err error) {
	switch {
	case args[0] == "add":
		s.c.Document += strings.Join(args[1:], "\n") + "\n"
	case args[0] == "replace" && len(args) > 2:
		s.c.Document, err = replace(s.c.Document, args[1], args[2:])
	case args[0] == "address" && args[1] == "ipv6":
		harness.IPv6Only(s.c)
	default:
		err = errors.New("expected add LINES, replace OLD LINES or address ipv6")
	}
	s.set("document", s.c.Document)
	s.set("address", s.c.Address)
	return err
}

func (s *script) form(args []string) error {
	asPlanned := func(c *harness.Cluster) {
		c.Document, c.Address, c.VolumeSize = s.c.Document, s.c.Address, s.c.VolumeSize
	}
	if s.lab.pacemaker != "" {
		return s.formManaged(asPlanned)
	}
	create := harness.Form
	switch how := strings.Join(args, " "); how {
	case "":
	case "without-volume":
		create = harness.Prepare
	case "first-node":
		create = harness.FoundAlone
	default:
		return fmt.Errorf("can't form %s", how)
	}
	c, err := create(s.ctx, s.c.Lab, asPlanned)
	if err != nil {
		return err
	}
	if s.c = c; len(args) > 0 {
		return nil
	}
	return s.roles(nil)
}

func (s *script) formManaged(asPlanned harness.Edit) error {
	if s.m == nil {
		m, err := pcmk.Form(s.ctx, s.c.Lab, pcmk.Setup{Style: s.lab.pacemaker, Edit: asPlanned})
		if err != nil {
			return err
		}
		s.m, s.c = m, m.Cluster
	}
	s.endTwins = s.m.WatchTwins(s.ctx)
	return s.roles(nil)
}

func (s *script) admit(n *lab.Node, args []string) error {
	asked, err := s.nodes(args[0])
	if err != nil {
		return err
	}
	return s.c.Admit(s.ctx, asked[0], n)
}

// tarball writes the container for `keepone volume create`, with more lines in its configuration.
func (s *script) tarball(n *lab.Node, lines []string) error {
	return s.c.Tarball(n.Path(harness.FrontendTar), lab.Payload{Credentials: harness.Session, ExtraConfig: strings.Join(append(lines, ""), "\n")})
}

// fault runs an action of `keepone-lab do` on nodes, or one on Ceph or the clients' router.
func (s *script) fault(args []string) error {
	s.logf("do %s", strings.Join(args, " "))
	switch strings.Join(args, " ") {
	case "ceph pause":
		return s.c.StopCeph()
	case "ceph continue":
		return s.c.ContinueCeph()
	case "router down", "router up":
		return s.c.SetRouter(args[1] == "up")
	case "pacemaker stop":
		return s.c.StopPacemaker(s.ctx)
	}
	nodes, err := s.nodes(args[0])
	if err != nil {
		return err
	}
	do := func(n *lab.Node) error { return n.Do(s.ctx, args[1:]...) }
	if args[1] == "stop" || args[1] == "start" { // these take a while
		return harness.Each(nodes, do)
	}
	for _, n := range nodes {
		if err := do(n); err != nil {
			return err
		}
	}
	return nil
}

// roles sets the variables that name nodes by what they do. It asks any node, or the given one.
func (s *script) roles(args []string) error {
	ask, err := s.nodes(append(args, "any")[0])
	if err != nil {
		return err
	}
	now, err := s.c.Status(s.ctx, ask[0])
	if err != nil {
		return err
	}
	holder, epoch, err := s.c.HolderIn(now)
	if err != nil {
		return err
	}
	s.setHolder(holder, epoch)
	s.set("leader", now.Leader)
	s.set("third", s.c.AnyUp(holder, s.c.Named(now.Leader)).Name)
	return nil
}

func (s *script) setHolder(holder *lab.Node, epoch uint64) {
	s.set("holder", holder.Name)
	s.set("epoch", strconv.FormatUint(epoch, 10))
	s.set("others", nodeList(s.c.Others(holder)))
	s.set("other", s.c.AnyUp(holder).Name)
	if last := s.c.Last(holder); last != nil {
		s.set("last", last.Name)
	}
}

// grant returns the holder and the epoch that the variables have.
func (s *script) grant() (*lab.Node, uint64, error) {
	epoch, err := strconv.ParseUint(s.vars["epoch"], 10, 64)
	holder := s.c.Named(s.vars["holder"])
	if err != nil || holder == nil {
		return nil, 0, errors.New("$holder and $epoch are not set: use roles")
	}
	return holder, epoch, nil
}

var errNoPacemaker = errors.New("the cluster has no Pacemaker")

func (s *script) stand([]string) error {
	if s.m == nil {
		return errNoPacemaker
	}
	at, err := s.m.Stand(s.ctx)
	if err == nil {
		s.setStand(at)
	}
	return err
}

func (s *script) setStand(at harness.Stand) {
	s.setHolder(at.Node, at.Epoch)
	s.set("init", strconv.Itoa(at.Init))
	s.set("lock", at.Client)
}

func (s *script) stays([]string) error {
	holder, epoch, err := s.grant()
	if err != nil {
		return err
	}
	return s.c.StaysAt(s.ctx, holder, epoch)
}

// durationArg returns the duration at an index of the arguments, or the default if there is none.
func durationArg(args []string, i int, otherwise time.Duration) (time.Duration, error) {
	if i >= len(args) {
		return otherwise, nil
	}
	return time.ParseDuration(args[i])
}

func (s *script) await(args []string) error {
	bound, err := durationArg(args, 1, harness.FormLimit)
	if err != nil {
		return err
	}
	switch args[0] {
	case "online":
		return s.c.AwaitOnline(s.ctx, bound)
	case "candidates":
		return s.c.AwaitCandidates(s.ctx, bound)
	case "pacemaker":
		return s.c.AwaitPacemaker(s.ctx, bound)
	case "answer":
		_, err := lab.AwaitAnswer(s.ctx, s.c.Address, harness.Session, bound)
		return err
	case "running":
		if s.m != nil {
			return s.m.AwaitManaged(s.ctx, bound)
		}
		return s.c.AwaitRunning(s.ctx, bound)
	case "recovery":
		if s.m == nil {
			return errNoPacemaker
		}
		return s.m.Recover(s.ctx)
	case "settled":
		return errors.Join(s.c.AwaitSettled(s.ctx), s.roles(nil))
	}
	holder, epoch, err := s.grant()
	switch {
	case err != nil:
	case args[0] == "new-holder":
		_, err = s.c.AwaitHolder(s.ctx, bound, holder)
	case args[0] == "new-epoch":
		err = s.c.AwaitAnew(s.ctx, bound, epoch, holder)
	default:
		err = fmt.Errorf("can't await %s", args[0])
	}
	return err
}

// useClient starts a client that appends records, or does something with it.
func (s *script) useClient(args []string) (err error) {
	switch {
	case args[0] == "start":
		s.client, s.written, err = s.c.Writing(s.ctx)
	case s.client == nil:
		err = errors.New("no client was started")
	case args[0] == "acknowledged":
		var bound time.Duration
		if bound, err = durationArg(args, 1, 10*time.Second); err == nil {
			_, err = s.client.AwaitAck(s.ctx, time.Now(), bound)
		}
	case args[0] == "cut-off":
		s.client.CutOff()
	case args[0] == "verify":
		s.client.Stop()
		v, verifyErr := s.client.Verify(s.ctx)
		err = errors.Join(verifyErr, harness.NothingLost(v))
	case args[0] == "finish":
		err = s.written()
	default:
		err = fmt.Errorf("a client can't %s", args[0])
	}
	return err
}

func (s *script) observe([]string) (err error) {
	begin := s.c.Observe
	if s.m != nil {
		begin = s.m.Observe
	}
	if s.observed, err = begin(s.ctx); err == nil {
		s.setStand(s.observed.Before)
	}
	return err
}

var errNotObserved = errors.New("observe must come first")

func (s *script) undisturbed(args []string) error {
	watch, err := durationArg(args, 0, 0)
	gap, gapErr := durationArg(args, 1, harness.UsualGap)
	switch {
	case err != nil || gapErr != nil:
		return errors.Join(err, gapErr)
	case s.observed == nil:
		return errNotObserved
	case s.m != nil:
		return s.m.Rested(s.ctx, s.observed, watch)
	}
	return s.c.Stayed(s.ctx, s.observed, watch, gap)
}

func (s *script) moved([]string) error {
	switch {
	case s.m == nil:
		return errNoPacemaker
	case s.observed == nil:
		return errNotObserved
	}
	after, err := s.m.MovedFrom(s.ctx, s.observed)
	if err == nil {
		s.setStand(after)
	}
	return err
}

// failover loses the holder by the rest of the line, and sets the variables for the new one.
func (s *script) failover(bound time.Duration, rest func() error) (err error) {
	bad := func(context.Context, *lab.Node) error { return rest() }
	if s.m != nil {
		_, after, err := s.m.LosesWithin(s.ctx, bound, bad)
		if err == nil {
			s.setStand(after)
		}
		return err
	}
	if s.takeover, err = s.c.FailOver(s.ctx, bound, bad); err != nil {
		return err
	}
	return errors.Join(harness.NothingLost(s.takeover.Verdict), s.roles([]string{s.takeover.To.Name}))
}

// secrets has the steps of a search for leaked secrets. They are in Go, because a script's text and log
// must not have the secrets.
func (s *script) secrets(args []string) error {
	switch {
	case args[0] == "watch":
		s.processes = watchProcesses(s.ctx)
		return nil
	case args[0] == "change":
		return newPassword(s.ctx, s.c)
	case args[0] == "search" && s.processes != nil:
		return noSecrets(s.processes)(s.ctx, s.c)
	}
	return errors.New("expected watch, change, or search after watch")
}
