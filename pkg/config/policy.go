package config

import (
	"fmt"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/core"
)

func policySettings(p *core.Policy) settingTable {
	return settingTable{name: "fencing", diffPrefix: "fencing: ", settings: []setting{
		{
			key: "policy", defaultIs: `"default"`, example: `"strict"`,
			field:  specialField{is: kindString, read: func(at keyAt) { readPreset(at, p) }},
			about:  "Preset that replaces `require` and `proofs`. `\"default\"`: bmc-off or storage. `\"strict\"`: bmc-off or watchdog",
			effect: summarized,
		},
		{
			key: "require", example: `"all"`,
			field:  stringField{to: (*string)(&p.Require), byDefault: string(DefaultPolicy().Require), oneOf: []string{string(core.RequireAny), string(core.RequireAll)}},
			about:  "Whether `\"any\"` or `\"all\"` of the proofs are needed",
			effect: summarized,
		},
		{
			key: "proofs", example: `["bmc-off"]`,
			field: specialField{
				is:    kindStrings,
				reset: func() { p.Proofs = DefaultPolicy().Proofs },
				read:  func(at keyAt) { p.Proofs = readProofs(at.section) },
				value: func() any { return p.Proofs },
			},
			about:  "Accepted proofs: `bmc-off`, `storage`, `watchdog`. A reboot and `keepone fence confirm` always count",
			effect: summarized,
		},
		{
			key: "fenceable_only", example: "true",
			field:     boolField{to: &p.FenceableOnly},
			about:     "Do not start a service on a node that currently can't be fenced",
			commented: true,
			effect:    summarized,
		},
	}}
}

// DefaultPolicy returns the default fencing policy.
func DefaultPolicy() core.Policy {
	return core.Policy{Require: core.RequireAny, Proofs: []core.ProofKind{core.ProofBMCOff, core.ProofStorage}}
}

// StrictPolicy returns the policy "strict". It does not accept the proof storage alone. Either the
// node is off, or its watchdog has stopped the service and its storage client is cut off.
func StrictPolicy() core.Policy {
	return core.Policy{Require: core.RequireAny, Proofs: []core.ProofKind{core.ProofBMCOff, core.ProofWatchdog}}
}

// readPolicy reads [fencing] or [service.fencing]: the name of a preset, or require and proofs.
func readPolicy(s section) (policy core.Policy) {
	policySettings(&policy).read(s)
	if s.has("policy") && (s.has("require") || s.has("proofs")) {
		s.problem("policy", fmt.Sprintf("%s is a preset: use either policy, or require and proofs", s.fullKey("policy")))
	}
	return policy
}

func readPreset(at keyAt, policy *core.Policy) {
	var isStrict bool
	wordField{to: &isStrict, byDefault: "default", other: "strict"}.parse(at)
	if isStrict {
		*policy = StrictPolicy()
	}
}

func readProofs(s section) []core.ProofKind {
	var proofs []core.ProofKind
	seen := map[string]bool{}
	for _, p := range s.texts("proofs") {
		switch kind := core.ProofKind(p.text); {
		case seen[p.text]:
			s.r.add(p.position, "%s has %s twice", s.fullKey("proofs"), p.text)
		case kind == core.ProofBMCOff || kind == core.ProofStorage || kind == core.ProofWatchdog:
			proofs = append(proofs, kind)
		case kind == core.ProofRebooted || kind == core.ProofHuman:
			s.r.add(p.position, "%s: %s always counts, so leave it out", s.fullKey("proofs"), kind)
		default:
			s.r.add(p.position, "%s: unknown proof %q: it must be bmc-off, storage or watchdog", s.fullKey("proofs"), p.text)
		}
		seen[p.text] = true
	}
	if len(seen) == 0 {
		s.problem("proofs", fmt.Sprintf("%s is empty: a service could never be restarted after its node fails", s.fullKey("proofs")))
	}
	return proofs
}

func formatPolicy(p *core.Policy) string {
	if p == nil {
		return "the cluster's"
	}
	kinds := slices.Clone(p.Proofs)
	names := make([]string, len(kinds))
	for i, kind := range kinds {
		names[i] = string(kind)
	}
	text := string(p.Require) + " of " + strings.Join(names, ", ")
	if p.FenceableOnly {
		text += ", only nodes that can be fenced"
	}
	return text
}
