// Package planned has what takes nodes out of use on purpose: a roll through all nodes, nodes that sleep on
// battery, and the orderly stop of the whole cluster. This package has the plans as State keeps them, and
// their texts. The packages below internal carry them out, and package steward connects those to keeponed.
//
// A plan only makes the requests that an operator could make: drain, maintenance mode, stop and start. It
// decides no grant and no fence. Each step can be repeated, because another leader may continue it at any
// moment. A new step needs a scenario in test/scenario.
package planned
