package oned

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
)

// maxRequirement limits the length of an expression, and so the depth of its brackets. The owner of a VM
// writes it.
const maxRequirement = 16 << 10

// Meets reports whether the host meets an expression such as SCHED_REQUIREMENTS, as OpenNebula's scheduler
// reads it: & and | have the same rank, and a comparison with an attribute that the host lacks is false.
// It returns an error if any part of the expression can't be evaluated, even if the other parts decide it.
func (o Offer) Meets(requirement string) (bool, error) {
	if len(requirement) > maxRequirement {
		return false, fmt.Errorf("it has more than %d characters", maxRequirement)
	}
	e := expression{host: o, tokens: requirementToken.FindAllString(requirement, -1)}
	if len(e.tokens) == 0 {
		return true, nil
	}
	met, err := e.sequence()
	if err != nil {
		return false, err
	}
	if len(e.tokens) > 0 {
		return false, unexpected(e.next())
	}
	return met, nil
}

// MayDependOnVMs reports whether the result of Meets may change with Offer.VMs, as for CURRENT_VMS and VMS/ID.
func MayDependOnVMs(requirement string) bool { return strings.Contains(requirement, "VMS") }

const (
	wordSyntax   = `[A-Za-z]\w*|"[^"]*"`
	numberSyntax = `-?[0-9]+(?:\.[0-9]+)?`
)

var (
	// The scheduler's scanner skips all other characters, such as single quotes and semicolons.
	requirementToken = regexp.MustCompile(wordSyntax + `|` + numberSyntax + `|[-@!&|=><()*+/^]`)
	wordToken        = regexp.MustCompile(`^(?:` + wordSyntax + `)$`)
	numberToken      = regexp.MustCompile(`^` + numberSyntax + `$`)
)

// expression evaluates tokens while it reads them.
type expression struct {
	host   Offer
	tokens []string
}

// peek returns the next token, or "" at the end.
func (e *expression) peek() string {
	if len(e.tokens) == 0 {
		return ""
	}
	return e.tokens[0]
}

// next is like peek, and consumes the token.
func (e *expression) next() string {
	token := e.peek()
	if token != "" {
		e.tokens = e.tokens[1:]
	}
	return token
}

func unexpected(token string) error {
	if token == "" {
		return errors.New("it ends too early")
	}
	return fmt.Errorf("%q is not expected there", token)
}

// sequence evaluates terms that are joined by & and |, from left to right.
func (e *expression) sequence() (bool, error) {
	met, err := e.term()
	if err != nil {
		return false, err
	}
	for e.peek() == "&" || e.peek() == "|" {
		operator := e.next()
		other, err := e.term()
		if err != nil {
			return false, err
		}
		if operator == "&" {
			met = met && other
		} else {
			met = met || other
		}
	}
	return met, nil
}

// term evaluates a negation, an expression in brackets, or a comparison.
func (e *expression) term() (bool, error) {
	token := e.next()
	switch {
	case token == "!":
		met, err := e.term()
		return !met, err
	case token == "(":
		met, err := e.sequence()
		if err != nil {
			return false, err
		}
		if end := e.next(); end != ")" {
			return false, unexpected(end)
		}
		return met, nil
	case wordToken.MatchString(token):
		c, err := e.comparison(token)
		if err != nil {
			return false, err
		}
		return c.holdsFor(e.host)
	}
	return false, unexpected(token)
}

// comparison reads the operator and the operand that follow a name.
func (e *expression) comparison(name string) (comparison, error) {
	c := comparison{name: strings.Trim(name, `"`), operator: e.next()}
	if c.operator == "!" || c.operator == "@" {
		c.operator += e.next()
	}
	operand := e.next()
	c.operand = strings.Trim(operand, `"`)
	c.isPattern = wordToken.MatchString(operand)
	switch c.operator {
	case opEqual, opNotEqual, opContains:
	case opLess, opGreater:
		if c.isPattern {
			return c, unexpected(operand)
		}
	default:
		return c, unexpected(c.operator)
	}
	if !c.isPattern && !numberToken.MatchString(operand) {
		return c, unexpected(operand)
	}
	return c, nil
}
