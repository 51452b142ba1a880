package metrics

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/plan"
)

// The files that the package installs for Prometheus and Grafana.
const (
	monitoringDir = "../../../packaging/monitoring/"
	rulesFile     = "keepone.rules.yml"
	rulesTestFile = "keepone.rules.test.yml"
	dashboardFile = "keepone.dashboard.json"
)

type ruleFile struct {
	Groups []ruleGroup `yaml:"groups"`
}

type ruleGroup struct {
	Name  string `yaml:"name"`
	Rules []rule `yaml:"rules"`
}

type rule struct {
	Alert       string            `yaml:"alert,omitempty"`
	Record      string            `yaml:"record,omitempty"`
	Expr        string            `yaml:"expr"`
	For         string            `yaml:"for,omitempty"`
	Labels      map[string]string `yaml:"labels,omitempty"`
	Annotations map[string]string `yaml:"annotations,omitempty"`
}

func readFile(t *testing.T, path string) []byte {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return text
}

func readRules(t *testing.T) ruleFile {
	t.Helper()
	var file ruleFile
	if err := yaml.Unmarshal(readFile(t, monitoringDir+rulesFile), &file); err != nil {
		t.Fatal(err)
	}
	if len(file.Groups) != 1 || len(file.Groups[0].Rules) < 5 {
		t.Fatalf("%s has %d groups", rulesFile, len(file.Groups))
	}
	return file
}

func writeYAML(t *testing.T, path string, value any) {
	t.Helper()
	text, err := yaml.Marshal(value)
	if err == nil {
		err = os.WriteFile(path, text, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// promtool runs Prometheus' own checker. It returns its output, and whether it found no error.
func promtool(t *testing.T, args ...string) (out string, ok bool) {
	t.Helper()
	path, err := exec.LookPath("promtool")
	if err != nil {
		t.Skip("promtool is missing: Debian's package prometheus contains it")
	}
	text, err := exec.CommandContext(t.Context(), path, args...).CombinedOutput()
	return string(text), err == nil
}

// TestAlertRules runs the tests of the alert rules. Each test lists all alerts that fire at a time. So
// each alert in a list fails its test if it is removed or changed, and each alert must be in one.
func TestAlertRules(t *testing.T) {
	var file struct {
		Tests []struct {
			Exprs []struct {
				Expr    string `yaml:"expr"`
				Samples []struct {
					Labels string `yaml:"labels"`
				} `yaml:"exp_samples"`
			} `yaml:"promql_expr_test"`
		} `yaml:"tests"`
	}
	if err := yaml.Unmarshal(readFile(t, monitoringDir+rulesTestFile), &file); err != nil {
		t.Fatal(err)
	}
	var firing strings.Builder
	for _, test := range file.Tests {
		none := false
		for _, e := range test.Exprs {
			if e.Expr != `ALERTS{alertstate="firing"}` {
				t.Errorf("%s does not list all alerts", e.Expr)
			}
			none = none || len(e.Samples) == 0
			for _, s := range e.Samples {
				firing.WriteString(s.Labels)
			}
		}
		if !none {
			t.Error("a test has no time at which nothing fires")
		}
	}
	for _, r := range readRules(t).Groups[0].Rules {
		if !strings.Contains(firing.String(), fmt.Sprintf("alertname=%q", r.Alert)) {
			t.Errorf("the alert %s has no test", r.Alert)
		}
	}
	if out, ok := promtool(t, "test", "rules", monitoringDir+rulesTestFile); !ok {
		t.Error(out)
	}
}

// TestRunbooks: each alert has a severity, a text, and the address of a section that exists.
func TestRunbooks(t *testing.T) {
	const site = "https://github.com/keepone-ha/keepone/blob/main/"
	headings := regexp.MustCompile(`(?m)^#+ (.+)$`)
	for _, r := range readRules(t).Groups[0].Rules {
		if s := core.Severity(r.Labels["severity"]); !slices.Contains(core.Severities, s) || r.Annotations["summary"] == "" || r.Annotations["description"] == "" {
			t.Errorf("%s: severity %q, annotations %v", r.Alert, s, r.Annotations)
		}
		path, anchor, _ := strings.Cut(strings.TrimPrefix(r.Annotations["runbook_url"], site), "#")
		if !strings.HasPrefix(r.Annotations["runbook_url"], site) || anchor != strings.ToLower(r.Alert) {
			t.Errorf("%s: runbook_url is %q", r.Alert, r.Annotations["runbook_url"])
			continue
		}
		found := slices.ContainsFunc(headings.FindAllStringSubmatch(string(readFile(t, "../../../"+path)), -1), func(heading []string) bool {
			return strings.ToLower(heading[1]) == anchor
		})
		if !found {
			t.Errorf("%s: %s has no section #%s", r.Alert, path, anchor)
		}
	}
}

// dashboard has the parts of the dashboard that have expressions.
type dashboard struct {
	Panels []struct {
		Title   string `json:"title"`
		Targets []struct {
			Expr   string `json:"expr"`
			Legend string `json:"legendFormat"`
		} `json:"targets"`
	} `json:"panels"`
	Annotations struct {
		List []struct {
			Expr string `json:"expr"`
		} `json:"list"`
	} `json:"annotations"`
}

func readDashboard(t *testing.T) dashboard {
	t.Helper()
	var d dashboard
	if err := json.Unmarshal(readFile(t, monitoringDir+dashboardFile), &d); err != nil {
		t.Fatal(err)
	}
	return d
}

// TestKnownMetrics: the rules and the dashboard use only metrics and labels that exist.
func TestKnownMetrics(t *testing.T) {
	labels := map[string][]string{}
	for _, line := range metricLines() {
		name, list, _ := strings.Cut(line, " ")
		labels[name] = append(strings.Split(strings.Trim(list, "{}"), ","), "cluster", "instance") // those of the scrape
	}
	metric := regexp.MustCompile(`\bkeepone_[a-z_]+`)
	matcher := regexp.MustCompile(`(\bkeepone_[a-z_]+)\{([^}]*)\}`)
	label := regexp.MustCompile(`([a-z_]+)\s*(?:=~|!~|!=|=)\s*"`)
	grouping := regexp.MustCompile(`\b(?:by|on) \(([^)]*)\)`)
	inLegend := regexp.MustCompile(`\{\{([a-z_]+)\}\}`)
	used := 0
	check := func(where, expr, legend string) {
		var all []string
		for _, name := range metric.FindAllString(expr, -1) {
			used++
			if labels[name] == nil {
				t.Errorf("%s: there is no metric %s", where, name)
			}
			all = append(all, labels[name]...)
		}
		for _, m := range matcher.FindAllStringSubmatch(expr, -1) {
			for _, l := range label.FindAllStringSubmatch(m[2], -1) {
				if !slices.Contains(labels[m[1]], l[1]) {
					t.Errorf("%s: %s has no label %s", where, m[1], l[1])
				}
			}
		}
		for _, g := range grouping.FindAllStringSubmatch(expr, -1) {
			for name := range strings.SplitSeq(g[1], ",") {
				if len(all) > 0 && !slices.Contains(all, strings.TrimSpace(name)) {
					t.Errorf("%s: no metric has the label %s", where, name)
				}
			}
		}
		for _, l := range inLegend.FindAllStringSubmatch(legend, -1) {
			if !strings.Contains(expr, l[1]) || !slices.Contains(all, l[1]) {
				t.Errorf("%s: the legend has the unknown label %s", where, l[1])
			}
		}
	}
	for _, r := range readRules(t).Groups[0].Rules {
		check(r.Alert, r.Expr, "")
	}
	for _, p := range readDashboard(t).Panels {
		for _, target := range p.Targets {
			check(p.Title, target.Expr, target.Legend)
		}
	}
	if used < 50 {
		t.Errorf("only %d uses of metrics found", used)
	}
}

// everything is a cluster that has a value for each metric.
func everything() api.Snapshot {
	look := twoNodes()
	look.State.Deliveries = map[string]core.Delivery{"phone": {}}
	look.State.Spec.Hosts = []core.HostSpec{{Name: "kvm7", BMC: &core.BMCSpec{}}}
	look.State.Spec.Services[0].Probes = []core.ProbeSpec{{Kind: "tcp", Port: 2633}}
	own := look.Facts.Own["a"]
	own.Certificate = api.Validity{Node: time.Unix(1e9, 0)}
	plan.OwnUPSes.Set(&own.Extra, []plan.UPS{{Name: "ups", State: plan.Mains, Charge: 100}})
	look.Facts.Own["a"], look.Facts.Leader = own, "a"
	look.Facts.Guarded = map[core.ServiceName]api.Guarded{"front": {Epoch: 7, Lease: time.Second}}
	look.State.Tables = map[core.TableName]map[string]core.Row{opennebula.Losses.Name: {"front/b": {Value: `{"Open":true,"Pending":[3]}`}}}
	look.State.Tables[opennebula.Setups.Name] = map[string]core.Row{"front": {}}
	look.State.Tables[plan.RollTable.Name] = map[string]core.Row{plan.Key: {Value: `{"ID":"r1","Node":"a","Step":"check"}`}}
	opennebula.OwnProtection.Set(&own.Extra, map[core.ServiceName]opennebula.ProtectionReading{"front": {
		Summary: opennebula.ProtectionSummary{Service: "front"}, At: look.Facts.Now, Basis: opennebula.ProtectionBasis(&look.State, "front"),
	}})
	return look
}

// TestDashboardExpressions: Prometheus accepts each expression of the dashboard, and each panel shows
// something for the page of a real collector.
func TestDashboardExpressions(t *testing.T) {
	page := scrape(t, everything)()
	for _, line := range metricLines() {
		if name, _, _ := strings.Cut(line, " "); !strings.Contains(page, "\n"+name) {
			t.Errorf("the page has no %s", name)
		}
	}
	type series struct {
		Series string `yaml:"series"`
		Values string `yaml:"values"`
	}
	type exprTest struct {
		Expr string `yaml:"expr"`
		Time string `yaml:"eval_time"`
	}
	var input []series
	for line := range strings.Lines(page) {
		if strings.HasPrefix(line, "#") {
			continue
		}
		name, value, _ := strings.Cut(strings.TrimSpace(line), " ")
		name, labels, _ := strings.Cut(strings.TrimSuffix(name, "}"), "{")
		input = append(input, series{fmt.Sprintf(`%s{instance="a",cluster="garage",%s}`, name, labels), value + "x20"})
	}
	variables := strings.NewReplacer("$cluster", "garage", "$__range", "10m", "$__rate_interval", "5m")
	var tests []exprTest
	var all []string
	d := readDashboard(t)
	for _, p := range d.Panels {
		for _, target := range p.Targets {
			all = append(all, variables.Replace(target.Expr))
			tests = append(tests, exprTest{"absent(" + variables.Replace(target.Expr) + ")", "15m"}) // expects no result
		}
	}
	for _, a := range d.Annotations.List {
		all = append(all, variables.Replace(a.Expr))
	}
	if len(tests) < 20 {
		t.Fatalf("%d expressions", len(tests))
	}
	dir := t.TempDir()
	var rules []rule
	for i, expr := range all {
		rules = append(rules, rule{Record: fmt.Sprintf("panel:%d", i), Expr: expr})
	}
	writeYAML(t, filepath.Join(dir, "rules.yml"), ruleFile{[]ruleGroup{{"dashboard", rules}}})
	if out, ok := promtool(t, "check", "rules", filepath.Join(dir, "rules.yml")); !ok {
		t.Fatal(out)
	}
	writeYAML(t, filepath.Join(dir, "test.yml"), map[string]any{
		"rule_files": []string{"rules.yml"}, "evaluation_interval": "1m",
		"tests": []any{map[string]any{"interval": "1m", "input_series": input, "promql_expr_test": tests}},
	})
	if out, ok := promtool(t, "test", "rules", filepath.Join(dir, "test.yml")); !ok {
		t.Errorf("a panel shows nothing: %s", out)
	}
}
