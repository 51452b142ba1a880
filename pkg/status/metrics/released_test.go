package metrics

import (
	"os"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/keepone-ha/keepone/cmd/features"
	"github.com/keepone-ha/keepone/test/released"
)

// TestReleasedMetrics keeps the metrics and labels of the released versions.
func TestReleasedMetrics(t *testing.T) {
	released.Want(t, "testdata/released.txt", metricLines())
}

// TestCommandsPageHasEveryMetric: the table that cmd/keepone generates from the source lists each metric
// of the real collector.
func TestCommandsPageHasEveryMetric(t *testing.T) {
	page, err := os.ReadFile("../../../docs/reference/metrics.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, line := range metricLines() {
		name, labels, _ := strings.Cut(line, " ")
		if want := "`" + name + strings.TrimSuffix(labels, "{}") + "`"; !strings.Contains(string(page), want) {
			t.Errorf("docs/reference/metrics.md does not list %s", want)
		}
	}
}

func metricLines() []string {
	descriptions := make(chan *prometheus.Desc, 100)
	(&collector{features: features.Views}).Describe(descriptions)
	close(descriptions)
	var lines []string
	for d := range descriptions {
		lines = append(lines, metricLine(d.String()))
	}
	return lines
}

// metricLine returns the name and the labels in a description, without the help text.
func metricLine(description string) string {
	name, rest, _ := strings.Cut(strings.TrimPrefix(description, "Desc{fqName: \""), "\"")
	_, labels, _ := strings.Cut(rest, "variableLabels: ")
	return name + " " + strings.TrimSuffix(labels, "}")
}
