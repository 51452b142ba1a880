// Package dialogue asks the questions of an installation. Each question has a key, so that a file
// can answer it instead of an operator.
package dialogue

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/pelletier/go-toml/v2"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/config"
)

// Question asks an operator for one value. Its key names the value in an answers file.
type Question struct {
	Key      string
	Text     string             // such as "Address of the BMC"
	Proposal string             // the answer of an operator who only presses Enter; empty: there is none
	Source   string             // where the proposal comes from, such as "from /dev/ipmi0"
	Check    func(string) error // validates an answer; may be nil
}

// Answers returns the values that init, join and adopt need. It uses the answers file first. On a
// terminal it then asks, and elsewhere it takes the proposals. All maps are by the keys of
// questions.
type Answers struct {
	Console *console.Console
	Asks    bool              // standard input is a terminal, and there is no answers file
	Given   map[string]string // from the answers file; no question is asked for them
	Earlier map[string]string // answers to an earlier run, which become proposals
	Sources map[string]string // of the answers, for comments in a document
	file    string
}

const (
	sourceAnswer  = "your answer"
	sourceEarlier = "your earlier answer"
)

// New returns the answers of an operator at the console, or those of a file if path is not empty.
// known are the keys that the file may have.
func New(c *console.Console, path string, known []string) (*Answers, error) {
	a := &Answers{Console: c, Given: map[string]string{}, Asks: path == "" && c.IsTerminal() && !c.Yes, file: path}
	if path == "" {
		return a, nil
	}
	file, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("read answers: %w", err)
	}
	defer file.Close()
	text, err := config.ReadText(path, file)
	if err != nil {
		return nil, fmt.Errorf("read answers: %w", err)
	}
	if strings.TrimSpace(text) != "" { // an empty file accepts all proposals
		if err := config.CheckSyntax(path, text); err != nil {
			return nil, console.AsInvalidDocument(err)
		}
	}
	if a.Given, err = parseAnswers(text); err != nil {
		return nil, fmt.Errorf("read answers %s: %w", path, err)
	}
	for _, key := range slices.Sorted(maps.Keys(a.Given)) {
		if !slices.Contains(known, key) {
			return nil, fmt.Errorf("%w: %s has the unknown answer %q; the known ones are %s", console.ErrRefused, path, key, strings.Join(known, ", "))
		}
	}
	return a, nil
}

// parseAnswers reads lines such as `bmc-address = "10.1.0.101"`. Lists become text with commas.
func parseAnswers(text string) (map[string]string, error) {
	var all map[string]any
	if err := toml.Unmarshal([]byte(text), &all); err != nil {
		var syntax *toml.DecodeError
		if errors.As(err, &syntax) {
			line, _ := syntax.Position()
			return nil, fmt.Errorf("%w: line %d: %w", console.ErrRefused, line, err)
		}
		return nil, fmt.Errorf("%w: %w", console.ErrRefused, err)
	}
	given := map[string]string{}
	for key, value := range all {
		list, isList := value.([]any)
		if !isList {
			list = []any{value}
		}
		texts := make([]string, 0, len(list))
		for _, one := range list {
			switch one.(type) {
			case string, bool, int64:
				texts = append(texts, fmt.Sprint(one))
			default:
				return nil, fmt.Errorf("%w: %s must be a string, a number, true, false, or a list of strings", console.ErrRefused, key)
			}
		}
		given[key] = strings.Join(texts, ",")
	}
	return given, nil
}

// Text returns the answer to q. An operator is asked again until the answer is accepted.
func (a *Answers) Text(ctx context.Context, q Question) (string, error) {
	if earlier, ok := a.Earlier[q.Key]; ok {
		q.Proposal, q.Source = earlier, sourceEarlier
	}
	if _, ok := a.Given[q.Key]; ok || !a.Asks {
		return a.Detected(q)
	}
	for {
		answer, err := a.Console.ReadLine(ctx, q.prompt())
		if err != nil {
			return "", err
		}
		if answer == "" {
			answer = q.Proposal
		}
		problem := q.refuse(answer)
		if problem == nil {
			a.note(q, answer, sourceAnswer)
			return answer, nil
		}
		a.Console.Notice("%s", terminal.WithFullStop(problem.Error()))
	}
}

// Detected returns the answer to q without asking: that of the answers file, or else the proposal.
func (a *Answers) Detected(q Question) (string, error) {
	answer, given := a.Given[q.Key]
	if !given {
		answer = q.Proposal
	}
	if err := q.refuse(answer); err != nil {
		return "", fmt.Errorf("%w: %s: %w. Set %s in the file of --answers", console.ErrRefused, q.Text, err, q.Key)
	}
	a.note(q, answer, a.file)
	return answer, nil
}

// note records the source of an answer: that of the proposal if it was accepted, and otherwise elsewhere.
func (a *Answers) note(q Question, answer, elsewhere string) {
	if a.Sources == nil {
		a.Sources = map[string]string{}
	}
	a.Sources[q.Key] = elsewhere
	if answer == q.Proposal && q.Source != "" {
		a.Sources[q.Key] = q.Source
	}
}

// refuse returns what is wrong with an answer, or nil.
func (q Question) refuse(answer string) error {
	if q.Check != nil {
		return q.Check(answer)
	}
	if answer == "" {
		return errors.New("an answer is needed")
	}
	return nil
}

// prompt returns the question with its proposal and the source of that.
func (q Question) prompt() string {
	prompt := q.Text
	if q.Proposal != "" {
		prompt += " [" + q.Proposal + "]"
	}
	if q.Source != "" {
		prompt += " (" + q.Source + ")"
	}
	return prompt + ":"
}

// Agree asks whether keepone may change something on this machine. Without a terminal the answer is
// no, unless the answers file says true. Enter means yes.
func (a *Answers) Agree(ctx context.Context, key, text string) (bool, error) {
	return a.AgreeOr(ctx, key, text, "no")
}

// AgreeOr is like Agree, with a default answer for runs without a prompt.
func (a *Answers) AgreeOr(ctx context.Context, key, text, unasked string) (bool, error) {
	return a.choose(ctx, key, text, "yes", unasked)
}

// Doubt is like Agree, for a change that may do harm. Enter means no.
func (a *Answers) Doubt(ctx context.Context, key, text string) (bool, error) {
	return a.choose(ctx, key, text, "no", "no")
}

// choose asks for yes or no. asked is the answer of an operator who presses Enter. unasked is the answer in a run
// without a prompt.
func (a *Answers) choose(ctx context.Context, key, text, asked, unasked string) (bool, error) {
	q := Question{Key: key, Text: text + " (yes or no)", Proposal: asked, Check: func(answer string) error {
		if !slices.Contains([]string{"yes", "y", "true", "no", "n", "false"}, strings.ToLower(answer)) {
			return errors.New("type yes or no")
		}
		return nil
	}}
	if !a.Asks {
		q.Proposal = unasked
	}
	answer, err := a.Text(ctx, q)
	return err == nil && slices.Contains([]string{"yes", "y", "true"}, strings.ToLower(answer)), err
}

// Again lets an operator correct a problem that was printed. It returns false if the operator keeps the answers,
// and in a run without a prompt.
func (a *Answers) Again(ctx context.Context, key, what string) (bool, error) {
	if !a.Asks {
		return false, nil
	}
	answer, err := a.Text(ctx, Question{Key: key, Text: "Press Enter to " + what + ", or type later", Check: func(answer string) error {
		if answer != "" && answer != Later {
			return errors.New("press Enter, or type later")
		}
		return nil
	}})
	return err == nil && answer == "", err
}

// Propose makes an answer the next proposal for the same question.
func (a *Answers) Propose(key, answer string) {
	if a.Earlier == nil {
		a.Earlier = map[string]string{}
	}
	a.Earlier[key] = answer
}

// Password is Text for a secret. A terminal shows neither the input nor the proposal.
func (a *Answers) Password(ctx context.Context, q Question) (string, error) {
	if earlier := a.Earlier[q.Key]; earlier != "" {
		q.Proposal = earlier
	}
	if _, ok := a.Given[q.Key]; ok || !a.Asks {
		return a.Detected(q)
	}
	prompt := q.Text
	if q.Proposal != "" {
		prompt += " [your earlier answer]"
	}
	for {
		answer, err := a.Console.ReadSecret(ctx, prompt+": ")
		if err != nil {
			return "", err
		}
		answer = cmp.Or(answer, q.Proposal)
		problem := q.refuse(answer)
		if problem == nil {
			return answer, nil
		}
		a.Console.Notice("%s", terminal.WithFullStop(problem.Error()))
	}
}

// Know sets answers that need no question. It returns an error if the answers file contradicts them.
func (a *Answers) Know(known map[string]string) error {
	for key, value := range known {
		if given, ok := a.Given[key]; ok && strings.ReplaceAll(given, " ", "") != value {
			return fmt.Errorf("%w: %s sets %s = %q, but it must be %q", console.ErrRefused, a.file, key, given, value)
		}
		a.Given[key] = value
	}
	return nil
}

// Later is the answer that skips a step and leaves it to the operator.
const Later = "later"
