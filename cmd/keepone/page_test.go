package main

import (
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/keepone-ha/keepone/cmd/features"
	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/status"
)

// TestCommandsPage checks the table of each group of `keepone --help`.
func TestCommandsPage(t *testing.T) {
	root := rootCommand(&console.Console{})
	tables := map[string]string{}
	for _, group := range root.Groups() {
		tables["commands "+group.ID] = commandsTable(root, group.ID)
	}
	checkTables(t, "../../docs/reference/commands.md", tables)
}

func TestMetricsPage(t *testing.T) {
	checkTables(t, "../../docs/reference/metrics.md", map[string]string{"metrics": metricsTable(t)})
}

// checkTables checks the generated tables of a page, each of which follows the marker <!--NAME-->. GOLDEN=write updates them.
func checkTables(t *testing.T, path string, tables map[string]string) {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	page := string(text)
	for name, table := range tables {
		marker := "<!--" + name + "-->\n\n"
		if !strings.Contains(page, marker) {
			t.Fatalf("%s lacks the marker <!--%s-->", path, name)
		}
		page = regexp.MustCompile(marker+`(?:(?:\|.*\n)+\n)?`).ReplaceAllLiteralString(page, marker+table+"\n")
	}
	if page == string(text) {
		return
	}
	if os.Getenv("GOLDEN") != "write" {
		t.Fatalf("%s is out of date: run `make golden`", path)
	}
	if err := os.WriteFile(path, []byte(page), 0o644); err != nil {
		t.Fatal(err)
	}
}

func TestEveryJSONOutputHasASchema(t *testing.T) {
	text, err := os.ReadFile("../../docs/schema.json")
	if err != nil {
		t.Fatal(err)
	}
	var schema struct {
		Definitions map[string]any `json:"$defs"`
	}
	if err := json.Unmarshal(text, &schema); err != nil {
		t.Fatal(err)
	}
	walkCommands(rootCommand(&console.Console{}), func(cmd *cobra.Command) {
		name := strings.Join(strings.Fields(cmd.CommandPath())[1:], "-")
		if printsJSON(cmd) && schema.Definitions[name] == nil {
			t.Errorf("docs/schema.json lacks %q: add its type to outputs in cmd/features/released_test.go", name)
		}
	})
}

func printsJSON(cmd *cobra.Command) bool { return cmd.Flags().Lookup("output") != nil }

// commandsTable lists the commands of a group, except those that only contain subcommands.
func commandsTable(root *cobra.Command, groupID string) string {
	var table strings.Builder
	table.WriteString("| Command | Purpose | JSON |\n|---|---|---|\n")
	for _, top := range root.Commands() {
		if top.GroupID != groupID {
			continue
		}
		walkCommands(top, func(cmd *cobra.Command) {
			if cmd.Hidden || cmd.Use == cmd.Name()+" COMMAND" {
				return
			}
			usage := strings.ReplaceAll(cmd.Parent().CommandPath()+" "+cmd.Use, "|", `\|`)
			hasJSON := ""
			if printsJSON(cmd) {
				hasJSON = "yes "
			}
			fmt.Fprintf(&table, "| `%s` | %s | %s|\n", usage, cmd.Short, hasJSON)
		})
	}
	return table.String()
}

func metricsTable(t *testing.T) string {
	metrics := coreMetrics(t)
	for _, feature := range features.Views {
		metrics = append(metrics, feature.Metrics...)
	}
	var table strings.Builder
	table.WriteString("| Metric | Meaning |\n|---|---|\n")
	for _, metric := range metrics {
		name := "keepone_" + metric.Name
		if len(metric.Labels) > 0 {
			name += "{" + strings.Join(metric.Labels, ",") + "}"
		}
		fmt.Fprintf(&table, "| `%s` | %s |\n", name, strings.TrimSuffix(metric.Help, "."))
	}
	return table.String()
}

// coreMetrics returns the metrics that belong to no feature. Package metrics does not export them, so they are read from
// its calls describe("name", "help", labels...). A test in that package compares the page with the real collector.
func coreMetrics(t *testing.T) []status.Metric {
	paths, err := filepath.Glob("../../pkg/status/metrics/*.go")
	if err != nil {
		t.Fatal(err)
	}
	var metrics []status.Metric
	for _, path := range paths {
		if strings.HasSuffix(path, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for node := range ast.Preorder(file) {
			if args := describeArguments(node); len(args) >= 2 {
				metrics = append(metrics, status.Metric{Name: args[0], Help: args[1], Labels: args[2:]})
			}
		}
	}
	return metrics
}

// describeArguments returns the arguments if node is a call of describe with string literals, and nil otherwise.
func describeArguments(node ast.Node) []string {
	call, ok := node.(*ast.CallExpr)
	if !ok {
		return nil
	}
	if function, ok := call.Fun.(*ast.Ident); !ok || function.Name != "describe" {
		return nil
	}
	var args []string
	for _, arg := range call.Args {
		literal, ok := arg.(*ast.BasicLit)
		if !ok {
			return nil
		}
		text, _ := strconv.Unquote(literal.Value) // describe only takes strings
		args = append(args, text)
	}
	return args
}
