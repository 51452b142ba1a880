// Package plan contains the operations that take nodes out of use on purpose: a roll through all nodes, load
// shedding on battery, and the shutdown of the whole cluster. A node that is powered off to save the battery is called
// asleep. This package defines the plans as they are stored in State, and their messages. The packages below internal
// execute the plans, and package steward connects those to keeponed.
//
// A plan only makes the requests that an operator could make: drain, maintenance mode, stop and start. It never decides
// a grant or a fence. Each step must be idempotent, because another leader may continue it at any moment. A new step
// needs a scenario in test/scenario.
package plan
