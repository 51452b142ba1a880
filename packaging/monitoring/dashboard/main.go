// Command dashboard prints the Grafana dashboard, packaging/monitoring/keepone.dashboard.json:
//
//	GOLDEN=write go test ./packaging/monitoring/dashboard
package main

import (
	"encoding/json"
	"fmt"
	"os"
)

func main() {
	text, err := render()
	if err == nil {
		_, err = os.Stdout.Write(text)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "dashboard:", err)
		os.Exit(1)
	}
}

// object is a JSON object.
type object map[string]any

// schemaVersion is that of Grafana's classic model. Grafana converts older ones when it imports them.
const schemaVersion = 42

var source = object{"type": "prometheus", "uid": "${datasource}"}

// render returns the dashboard as JSON.
func render() ([]byte, error) {
	text, err := json.MarshalIndent(object{
		"uid": "keepone", "title": "keepone", "tags": []string{"keepone", "opennebula"},
		"description":   "The front-end, the VMs, the nodes and the power of a keepone cluster.",
		"schemaVersion": schemaVersion, "version": 1, "editable": true, "graphTooltip": 1, "timezone": "browser",
		"refresh": "30s", "time": object{"from": "now-6h", "to": "now"},
		"links": []object{{
			"title": "What to do", "type": "link", "icon": "doc", "tooltip": "What to do for each alert", "tags": []string{},
			"url":        "https://github.com/keepone-ha/keepone/blob/main/docs/how-to/prometheus.md",
			"asDropdown": false, "targetBlank": true, "includeVars": false, "keepTime": false,
		}},
		"templating": object{"list": []object{
			{"name": "datasource", "label": "Prometheus", "type": "datasource", "query": "prometheus", "hide": 0, "refresh": 1},
			{
				"name": "cluster", "label": "Cluster", "type": "query", "datasource": source, "hide": 0, "refresh": 2, "sort": 1,
				"definition": "label_values(keepone_quorum, cluster)",
				"query":      object{"query": "label_values(keepone_quorum, cluster)", "refId": "cluster"},
			},
		}},
		"annotations": object{"list": []object{{
			"name": "Failovers", "datasource": source, "enable": true, "iconColor": red,
			"expr":        `max by (service) (increase(keepone_failovers_total{cluster="$cluster"}[1m])) > 0`,
			"titleFormat": "Failover of {{service}}", "step": "1m",
		}}},
		"panels": layOut(rows),
	}, "", " ")
	if err != nil {
		return nil, fmt.Errorf("encode: %w", err)
	}
	return append(text, '\n'), nil
}

// layOut places the panels of each row from left to right. The first row has no title, so that its
// panels are at the top.
func layOut(rows []row) []object {
	const width = 24
	var all []object
	y := 0
	add := func(o object, x, w, h int) {
		o["id"] = len(all) + 1
		o["gridPos"] = object{"x": x, "y": y, "w": w, "h": h}
		all = append(all, o)
	}
	for _, r := range rows {
		if r.title != "" {
			add(object{"type": "row", "title": r.title, "collapsed": false, "panels": []object{}}, 0, width, 1)
			y++
		}
		x := 0
		for _, p := range r.panels {
			add(p.object(), x, p.width, r.height)
			x += p.width
		}
		y += r.height
	}
	return all
}
