// Package availability counts how long each service was down in the last 30 days. The history is too short
// for that, so the leader copies older outages into a table. Package outage decides what an outage is. Nothing
// here takes part in a decision about a service.
package availability
