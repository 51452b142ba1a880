// Package metrics serves the cluster's status to Prometheus. docs/reference/metrics.md explains each metric.
//
// The tests of the alert rules are in `packaging/monitoring`. `make test` runs them, as does `promtool test rules
// keepone.rules.test.yml`. The dashboard's panels are defined in `packaging/monitoring/dashboard/rows.go`, and `make golden`
// regenerates the dashboard.
//
// For the availability figures, the leader records the time every 2 minutes. That is why a power loss of most nodes can count up to 2
// minutes too long.
package metrics
