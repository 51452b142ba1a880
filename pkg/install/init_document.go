package install

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"reflect"
	"regexp"
	"strconv"
	"strings"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/base/phrase"
	"github.com/keepone-ha/keepone/pkg/config"
	"github.com/keepone-ha/keepone/pkg/core"
)

// plan is the cluster that the answers of `keepone init` describe.
type plan struct {
	cluster string
	node    core.NodeSpec
	service *core.ServiceSpec // nil: none yet
}

// firstProbe is the probe of a new front-end. It only warns: OpenNebula may still have to be installed in the container,
// which must not be restarted meanwhile. keeponed replaces it when OpenNebula first responds.
var firstProbe = core.ProbeSpec{Kind: "tcp", Port: core.OpenNebulaPort, Action: core.ActionWarn}

// The note about passwords in the document. Until the cluster has keys, its passwords can't be
// sealed.
const (
	sealedNote = "# Passwords are sealed: only the nodes of this cluster can read them.\n"
	clearNote  = "# `keepone init` WAS NOT COMPLETED. THIS FILE CONTAINS PLAINTEXT PASSWORDS. Run it again, or remove the file.\n"
)

// document returns the cluster document, with the source of each answer as a comment.
func (p plan) document(sources map[string]string) string {
	var b strings.Builder
	b.WriteString("# The cluster document, as written by keepone init. The cluster keeps its own copy.\n" +
		"# To change that copy:\n" +
		"#   keepone config show --document > cluster.toml     then edit the file\n" +
		"#   keepone config apply cluster.toml\n" +
		"# /usr/share/doc/keepone/reference/settings.md explains every key.\n" + sealedNote)
	b.WriteString(commented(fmt.Sprintf("cluster = %q\nmanager = %q\npower_on = true\n", p.cluster, core.ManagerKeepone), map[string]string{
		"cluster": sources["cluster"], "power_on": "once, after keepone has powered off a silent machine",
	}))
	b.WriteString("\n# Each node has a section like this. links are its addresses for heartbeats.\n")
	b.WriteString(commented(config.NodeSection(p.node), map[string]string{
		"name": sources["name"], "links": sources["links"], "address": sources["bmc-address"], "user": sources["bmc-user"],
	}))
	if p.service == nil {
		return b.String()
	}
	b.WriteString("\n# The front-end: a container that runs on one node at a time.\n")
	b.WriteString(commented(config.ServiceSection(*p.service), map[string]string{
		"name": sources["service"], "pool": sources["ceph-pool"], "image": sources["image"], "mapper": sources["mapper"], "thin": sources["thin"],
		"bridge": sources["bridge"], "vlan": sources["vlan"], "addresses": sources["address"], "gateway": sources["gateway"],
		"action": "until OpenNebula responds: keepone then replaces this probe", "to": sources["backup"],
	}))
	return b.String()
}

// commented adds a comment to the lines with these keys. All comments begin in the same column.
func commented(section string, comments map[string]string) string {
	const column, width = 34, 100
	var b strings.Builder
	for line := range strings.Lines(section) {
		line = strings.TrimSuffix(line, "\n")
		key, _, _ := strings.Cut(line, " = ")
		comment := strings.Join(strings.Fields(comments[key]), " ")
		switch {
		case comment == "":
			fmt.Fprintf(&b, "%s\n", line)
		case max(len(line), column)+len(" # ")+len(comment) > width:
			fmt.Fprintf(&b, "# %s\n%s\n", comment, line)
		default:
			fmt.Fprintf(&b, "%-*s # %s\n", column, line, comment)
		}
	}
	return b.String()
}

// answers returns the plan as answers. They become the proposals if init is repeated.
func (p plan) answers() map[string]string {
	all := map[string]string{"cluster": p.cluster, "name": string(p.node.Name), "links": phrase.List(p.node.Links), "service": noService}
	if bmc := p.node.BMC; bmc != nil {
		all["bmc-address"] = bmc.Address
		all["bmc-user"] = bmc.User
		all["bmc-password"] = bmc.Password
	}
	if s := p.service; s != nil {
		all["service"] = string(s.Name)
		all["ceph-pool"] = s.Volume.Pool
		all["image"] = s.Volume.Image
		all["mapper"] = s.Volume.Mapper
		if s.Volume.LUN != "" {
			all["lun"] = s.Volume.LUN
			all["thin"] = "no"
			if s.Volume.Thin {
				all["thin"] = "yes"
			}
		}
		all["bridge"] = s.Network.Bridge
		if s.Network.VLAN != 0 {
			all["vlan"] = strconv.Itoa(s.Network.VLAN)
		}
		all["address"] = s.Network.Addresses[0].String()
		all["gateway"] = noGateway
		if s.Network.Gateway.IsValid() {
			all["gateway"] = s.Network.Gateway.String()
		}
		all["backup"] = backupAnswer(s.Backup)
	}
	for key, answer := range all {
		if answer == "" || strings.HasPrefix(answer, config.SealedPrefix) { // only the cluster that sealed it can use it
			delete(all, key)
		}
	}
	return all
}

// earlierAnswers returns the answers of a document that an earlier init has written. It refuses any
// other document, because the questions don't cover all of it and it would be lost.
func earlierAnswers(path string) (map[string]string, error) {
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read cluster document: %w", err)
	}
	spec, err := config.Parse(string(text), config.Options{File: path})
	if err == nil && len(spec.Nodes) == 1 && len(spec.Services) < 2 {
		earlier := plan{cluster: spec.Cluster, node: spec.Nodes[0]}
		if len(spec.Services) == 1 {
			earlier.service = &spec.Services[0]
		}
		if !powerOnKey.Match(text) { // an older version has written the document
			spec.PowerOn = true
		}
		if earlier.describes(spec) {
			return earlier.answers(), nil
		}
	}
	return nil, fmt.Errorf("%w: the cluster document %s already exists. To create the cluster from it, run `keepone init --name NODE --config %[2]s`. "+
		"To answer questions instead, move it away first", console.ErrRefused, path)
}

var powerOnKey = regexp.MustCompile(`(?m)^\s*power_on\s*=`)

// describes reports whether the plan's document contains everything in spec.
func (p plan) describes(spec core.Spec) bool {
	if s := p.service; s != nil && (len(s.Probes) != 1 || len(s.Network.Addresses) != 1) {
		return false
	}
	again, err := config.Parse(p.document(nil), config.Options{File: "cluster document"})
	return err == nil && reflect.DeepEqual(again, spec)
}
