// Package availability counts for how long each service was down in the last 30 days. The history is too
// short for that, so the leader adds what leaves it to a table. Nothing here takes part in a decision.
package availability
