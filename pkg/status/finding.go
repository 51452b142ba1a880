package status

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
)

// Finding describes a problem in parts. Code that groups, orders or mutes problems uses only the fields that are not
// sentences, so a message can be reworded without a change of behaviour. The texts of the JSON are assembled by
// Text and Next, and those of the cards in cardtext.go.
//
// Sentences have no full stop at their end, and the first one of each field begins in lower case, except in Effect and Evidence.
type Finding struct {
	Kind    *Kind
	Subject Subject
	// Part distinguishes the cards of a kind that are all about the cluster, such as those of two notification targets.
	Part string
	Rank Rank // 0: that of its kind

	Title    Title
	Cause    string   // why, or empty. It follows the title after a colon
	Effect   string   // what that means for the front-end and the VMs, or empty
	Evidence string   // such as the error of the last attempt. Only the details of a card show it
	Steps    []string // what to do, in order. Commands are in backquotes

	// Wait means that keepone is working on the problem. The first step then tells the operator to wait.
	Wait bool
	// MayPass means that the problem is recent, and looks like a disturbance such as the reboot of a switch. Its steps are for the
	// case that it lasts.
	MayPass bool
	// NeedsConfirmation means that the problem lasts until an operator runs `keepone fence confirm` for the subject.
	NeedsConfirmation bool
	// Mutable allows an operator to mute the problem even if it is critical, because it can last indefinitely.
	Mutable bool
	// Variant identifies the problem within its kind. Cards of several subjects are folded into one if their variants are
	// equal. The default is the title, so only a title with a value that differs between subjects needs a variant.
	Variant string

	// Pressing means that the problem gets worse or holds up work while it lasts. Its card comes first among those of its
	// severity, and its title is the headline of the web page.
	Pressing bool
	// Planned means that an operator has asked for this, so the card is a notice whatever the severity of the problem.
	Planned bool
	// Expects lists what is out of use on purpose. The resulting problems belong to this finding's card, and raise no alarm.
	Expects Expected
	// FollowsLoss means that the loss of the subject has caused the problem. Both then share one card.
	FollowsLoss bool
	// JoinsCard is the ID of a card that includes this problem, provided that the status has such a card.
	JoinsCard string
}

// Expected is what planned work has taken out of use.
type Expected struct {
	Drained []string // nodes
	Absent  []string // nodes that may also be off
	Cluster bool     // all nodes and services
}

// Text returns the finding without the name of its subject, and without its steps.
func (f Finding) Text() string { return f.text(f.Title.clause()) }

// Next returns the steps as one text.
func (f Finding) Next() string { return Sentences(f.Steps...) }

// CardID returns the ID of the finding's own card. Another card shows the finding if that explains it.
func (f Finding) CardID() string { return CardID(f.Kind, cmp.Or(f.Subject.Name, f.Part)) }

// Advice returns Text followed by the steps.
func (f Finding) Advice() string { return Sentences(f.Text(), terminal.Capitalize(f.Next())) }

// Check returns the finding as a failed check of `keepone doctor`.
func (f Finding) Check(what string) api.Check {
	check := api.Check{What: what, Text: f.Advice(), Problem: f.CardID()}
	if f.Subject.Kind == SubjectNode || f.Subject.Kind == SubjectHost {
		check.Node = core.NodeName(f.Subject.Name)
	}
	return check
}

// Note returns the finding as a note of `keepone doctor`, which fails no check.
func (f Finding) Note(what string) api.Check {
	note := f.Check(what)
	note.OK = true
	note.Note = true
	return note
}

// text returns the title followed by the cause, the effect and the evidence.
func (f Finding) text(title string) string {
	if f.Cause != "" {
		title += ": " + f.Cause
	}
	return Sentences(title, f.Effect, f.Evidence)
}

// StableText returns Text without the duration or the reading in its title, so that it stays the same while the problem lasts.
func (f Finding) StableText() string {
	title := f.Title
	title.changing = ""
	return f.text(title.clause())
}

// Sentences joins the parts that are not empty.
func Sentences(parts ...string) string {
	isEmpty := func(part string) bool { return part == "" }
	return strings.Join(slices.DeleteFunc(slices.Clone(parts), isEmpty), ". ")
}

// Subject is the thing that a problem is about.
type Subject struct {
	Kind SubjectKind
	Name string // empty for the cluster and for Pacemaker
}

// SubjectKind is the first word of Problem.About.
type SubjectKind string

// The kinds of subject.
const (
	SubjectCluster   SubjectKind = "cluster"
	SubjectNode      SubjectKind = "node"
	SubjectHost      SubjectKind = "host" // a standalone host, or a node in its role as a KVM host
	SubjectService   SubjectKind = "service"
	SubjectPacemaker SubjectKind = "pacemaker"
	SubjectResource  SubjectKind = "resource" // of Pacemaker
)

// AboutCluster returns the subject of a problem of the whole cluster.
func AboutCluster() Subject { return Subject{Kind: SubjectCluster} }

// AboutNode returns a node as a subject.
func AboutNode[Name ~string](name Name) Subject { return Subject{SubjectNode, string(name)} }

// AboutHost returns a KVM host as a subject.
func AboutHost[Name ~string](name Name) Subject { return Subject{SubjectHost, string(name)} }

// AboutService returns a service as a subject.
func AboutService[Name ~string](name Name) Subject { return Subject{SubjectService, string(name)} }

// String returns the subject in the format of Problem.About.
func (s Subject) String() string {
	if s.Name == "" {
		return string(s.Kind)
	}
	return string(s.Kind) + " " + s.Name
}

// Title is the headline of a problem. It does not contain the subject's name, because a card begins with that name, while
// Problem.Text follows Problem.About. The constructors take a format, as fmt.Sprintf does.
type Title struct {
	form titleForm
	text string
	// changing is the end of the title, such as a duration, which changes while the problem lasts.
	changing string
}

type titleForm int

const (
	formFact titleForm = iota
	formPredicate
	formPossession
	formComplete
)

// It returns a title that continues its subject. It("is drained") reads "it is drained" and "n1 is drained".
func It(format string, args ...any) Title {
	return Title{form: formPredicate, text: fmt.Sprintf(format, args...)}
}

// Its returns a title about a part of its subject. Its("BMC fails") reads "its BMC fails" and "n1's BMC fails".
func Its(format string, args ...any) Title {
	return Title{form: formPossession, text: fmt.Sprintf(format, args...)}
}

// Fact returns a title that follows its subject after a colon. Fact("no heartbeat") reads "n1: no heartbeat".
func Fact(format string, args ...any) Title {
	return Title{form: formFact, text: fmt.Sprintf(format, args...)}
}

// Complete returns a title that names its subject itself, such as "2 VMs of n1 are down".
func Complete(format string, args ...any) Title {
	return Title{form: formComplete, text: fmt.Sprintf(format, args...)}
}

// For returns the title with the time for which the problem has lasted, such as "no heartbeat for 3 s".
func (t Title) For(seconds float64) Title {
	t.changing = " for " + terminal.Duration(seconds)
	return t
}

// With returns the title followed by a current reading, such as "on battery: 64%".
func (t Title) With(reading string) Title {
	t.changing = ": " + reading
	return t
}

// clause returns the title with a pronoun in the place of its subject.
func (t Title) clause() string {
	switch t.form {
	case formPredicate:
		return "it " + t.text + t.changing
	case formPossession:
		return "its " + t.text + t.changing
	case formFact, formComplete:
	}
	return t.text + t.changing
}

// withSubject returns the title with the name of its subject.
func (t Title) withSubject(name string) string {
	switch t.form {
	case formPredicate:
		return name + " " + t.text + t.changing
	case formPossession:
		return name + "'s " + t.text + t.changing
	case formFact:
		return name + ": " + t.text + t.changing
	case formComplete:
	}
	return t.text + t.changing
}
