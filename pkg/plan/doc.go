// Package plan defines the stored plans that take nodes out of use on purpose: a roll through all nodes, load shedding on
// battery, and the shutdown of the whole cluster. A node that is powered off to save the battery is called asleep. The
// packages roll and power execute the plans, which are defined here because each reads the other's rows.
//
// A plan only makes the requests that an operator could make: drain, maintenance mode, stop and start. It never decides
// a grant or a fence. Each step must be idempotent, because another leader may continue it at any moment. A new step
// needs a scenario in test/scenario.
package plan
