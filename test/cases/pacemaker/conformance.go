package pacemaker

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/pcmk"
	"github.com/keepone-ha/keepone/test/lab"
)

// conformance: the agents follow OCF with a running keepone, every reader of metadata accepts
// theirs, and the printed setup creates the cluster that it is then checked against.
func conformance(ctx context.Context, l *lab.Lab) error {
	c, err := pcmk.Found(ctx, l, nil)
	if err != nil {
		return err
	}
	// Without resources: ocf-tester calls the agents itself, and the setup is loaded later by its
	// own commands.
	if err := startEmpty(ctx, c); err != nil {
		return err
	}
	m := &pcmk.Managed{Cluster: c, Style: pcmk.StylePromotable}
	for _, step := range []func(context.Context, *pcmk.Managed) error{readMetadata, testAgents, loadStyles, setUpByCommands} {
		if err := step(ctx, m); err != nil {
			return err
		}
	}
	return nothingAsserted(m)
}

// startEmpty starts corosync and Pacemaker without any resource.
func startEmpty(ctx context.Context, c *harness.Cluster) error {
	conf, err := pcmk.CorosyncConf(ctx, c)
	if err != nil {
		return err
	}
	if err := harness.Contains("corosync.conf", conf, strings.Split(pcmk.Recommended, "\n")); err != nil {
		return err
	}
	// A new cluster has this name for its properties.
	seed := strings.Replace(lab.SeedCIB(map[string]string{"dc-deadtime": "2s"}, "", ""), `id="options"`, `id="cib-bootstrap-options"`, 1)
	if err := c.StartPacemaker(ctx, lab.Pacemaker{Conf: conf, CIB: seed, Manual: true}); err != nil {
		return err
	}
	return c.AwaitPacemaker(ctx, harness.FormLimit)
}

// nothingAsserted returns an error if Pacemaker logged a failed assertion because of keepone, for
// example about its metadata.
func nothingAsserted(m *pcmk.Managed) error {
	var errs []error
	for _, n := range m.Nodes() {
		lines, err := n.StackLog(time.Time{})
		errs = append(errs, err)
		for _, line := range lines {
			if strings.Contains(line.Text, "Triggered assert") {
				errs = append(errs, fmt.Errorf("%s: Pacemaker logged: %s", n.Name, line.Text))
			}
		}
	}
	return errors.Join(errs...)
}

// says runs a program on the first node. It must succeed and print all of the words.
func says(ctx context.Context, m *pcmk.Managed, words string, argv ...string) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	out, err := m.Node(1).Exec(ctx, argv...)
	m.Logf("%s → %s", strings.Join(argv, " "), out)
	if err != nil {
		return fmt.Errorf("%s: %w: %s", strings.Join(argv, " "), err, out)
	}
	for word := range strings.FieldsSeq(words) {
		if !strings.Contains(out, word) {
			return fmt.Errorf("%s does not say %q: %s", strings.Join(argv, " "), word, out)
		}
	}
	return nil
}

// readMetadata has every reader of metadata in the stack read the agents' metadata.
func readMetadata(ctx context.Context, m *pcmk.Managed) error {
	var errs []error
	for agent, words := range map[string]string{"rbd": "service device", "container": "service mode", "controller": "grace socket"} {
		name := "ocf:keepone:" + agent
		option := "service=" + harness.Service
		if agent == "controller" {
			option = "grace=15"
		}
		errs = append(errs,
			says(ctx, m, words, "crm_resource", "--show-metadata", name),
			says(ctx, m, "", withSystemBus("crm_resource", "--validate", "--class", "ocf", "--provider", "keepone", "--agent", agent, "--option", option)...),
			says(ctx, m, words, "pcs", "resource", "describe", name),
			says(ctx, m, words, "crm", "ra", "info", name),
			schemas(ctx, m, []string{pcmk.AgentFolder + agent, "meta-data"}, "--valid",
				"--relaxng /usr/share/resource-agents/metadata.rng", "--relaxng /usr/share/pcs/data/ocf-1.1.rng"))
	}
	const words = "power_timeout alone_delay node_file"
	errs = append(errs,
		says(ctx, m, words, "stonith_admin", "--metadata", "--agent", "fence_keepone"),
		says(ctx, m, words, "pcs", "stonith", "describe", "fence_keepone"),
		says(ctx, m, words, "crm", "ra", "info", "stonith:fence_keepone"),
		schemas(ctx, m, []string{"/usr/sbin/fence_keepone", "-o", "metadata"}, "--relaxng /usr/share/cluster/relaxng/metadata.rng"))
	return errors.Join(errs...)
}

// withSystemBus returns a command that runs a program with a system bus of its own. The lab's nodes
// have none, and the crm_resource of Debian's testing release aborts without one.
func withSystemBus(argv ...string) []string {
	return append([]string{"dbus-run-session", "--", "sh", "-c", `DBUS_SYSTEM_BUS_ADDRESS=$DBUS_SESSION_BUS_ADDRESS exec "$@"`, "sh"}, argv...)
}

// schemas checks a program's output with each schema.
func schemas(ctx context.Context, m *pcmk.Managed, argv []string, against ...string) error {
	text, err := m.Node(1).Exec(ctx, argv...)
	if err != nil {
		return fmt.Errorf("%s: %w: %s", argv[0], err, text)
	}
	file := m.Node(1).Path(pcmk.MetadataFile)
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		return fmt.Errorf("write metadata: %w", err)
	}
	var errs []error
	for _, schema := range against {
		xmllint := append([]string{"xmllint", "--nonet", "--noout", "--path", "/usr/share/resource-agents"}, strings.Fields(schema)...)
		errs = append(errs, says(ctx, m, "", append(xmllint, pcmk.MetadataFile)...))
	}
	return errors.Join(errs...)
}

// testAgents runs ocf-tester on each agent: it starts, stops and promotes in every order. The
// container is tested in both modes, in the second one on a mounted volume.
func testAgents(ctx context.Context, m *pcmk.Managed) error {
	for _, t := range []struct {
		agent   string
		options []string
	}{
		{"controller", nil},
		{"rbd", []string{"-o", "service=" + harness.Service}},
		{"container", []string{"-o", "service=" + harness.Service}},
	} {
		argv := append([]string{"ocf-tester", "-n", t.agent + "-" + harness.Service}, t.options...)
		if err := says(ctx, m, "passed", append(argv, pcmk.AgentFolder+t.agent)...); err != nil {
			return err
		}
	}
	mounted := "ocf-tester -n container-mounted -o service=" + harness.Service + " -o mode=container " + pcmk.AgentFolder + "container"
	return says(ctx, m, "passed", "sh", "-c", byHand(mounted))
}

// loadStyles has Pacemaker and pcs accept what is printed for each style, without changing the
// cluster.
func loadStyles(ctx context.Context, m *pcmk.Managed) error {
	for _, style := range []string{pcmk.StyleOne, pcmk.StylePromotable} {
		text, err := m.Keepone(ctx, m.Node(1), "pacemaker", "setup", "--style", style, "--format", "xml")
		if err != nil {
			return err
		}
		cib := pcmk.WorkFolder + style + ".xml"
		if err := harness.Write(m.Node(1), cib, text); err != nil {
			return err
		}
		if err := says(ctx, m, "", "crm_verify", "--verbose", "--xml-file", cib); err != nil {
			return err
		}
		made := pcmk.WorkFolder + style + "-by-pcs.xml"
		if err := runCommands(ctx, m, style, func(script string) string { return offline(script, made) }); err != nil {
			return err
		}
		if _, err := m.Keepone(ctx, m.Node(1), "pacemaker", "setup", "--style", style, "--check", "--cib", made); err != nil {
			return err
		}
	}
	return nil
}

// runCommands runs the printed commands for pcs, with changes.
func runCommands(ctx context.Context, m *pcmk.Managed, style string, change func(string) string) error {
	script, err := m.Keepone(ctx, m.Node(1), "pacemaker", "setup", "--style", style)
	if err != nil {
		return err
	}
	if err := harness.Write(m.Node(1), pcmk.CommandsFile, "cd "+pcmk.WorkFolder+"\n"+change(script)); err != nil {
		return err
	}
	return says(ctx, m, "", "sh", pcmk.CommandsFile)
}

// offline makes the commands change a file instead of the cluster.
func offline(script, file string) string {
	var kept strings.Builder
	for line := range strings.Lines(script) {
		if strings.HasPrefix(line, "pcs cluster cib-push ") {
			line = "cp keepone-cib.xml " + file + "\n"
		}
		kept.WriteString(line)
	}
	return kept.String()
}

// setUpByCommands sets up the cluster as an operator does, and then makes a change that the check
// must find.
func setUpByCommands(ctx context.Context, m *pcmk.Managed) error {
	whole := func(script string) string { return script }
	if err := runCommands(ctx, m, m.Style, whole); err != nil {
		return err
	}
	if err := m.AwaitManaged(ctx, harness.FormLimit); err != nil {
		return err
	}
	check := []string{"pacemaker", "setup", "--style", m.Style, "--check"}
	if out, err := m.Keepone(ctx, m.Node(1), check...); err != nil || !strings.Contains(out, "No differences.") {
		return fmt.Errorf("the cluster made by the setup's own commands differs from it: %w: %s", err, out)
	}
	if err := says(ctx, m, "", "pcs", "property", "set", "no-quorum-policy=ignore"); err != nil {
		return err
	}
	if err := says(ctx, m, "", "pcs", "constraint", "delete", "eligible-rbd-"+harness.Service+"-clone"); err != nil {
		return err
	}
	out, err := m.Keepone(ctx, m.Node(1), check...)
	if err == nil {
		return fmt.Errorf("two differences, and none is named: %s", out)
	}
	for _, words := range []string{"no-quorum-policy", "constraint is missing", "Differences: 2"} {
		if !strings.Contains(out, words) {
			return fmt.Errorf("the check does not say %q: %s", words, out)
		}
	}
	return nil
}
