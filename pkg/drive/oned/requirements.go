package oned

import (
	"errors"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// maxRequirement limits the length of an expression, and so the depth of its brackets. The owner of a VM
// writes it.
const maxRequirement = 16 << 10

// Meets reports whether the host meets an expression such as SCHED_REQUIREMENTS, as OpenNebula's scheduler
// reads it: & and | have the same rank, and a comparison with an attribute that the host lacks is false.
func (o Offer) Meets(requirement string) (bool, error) {
	if len(requirement) > maxRequirement {
		return false, fmt.Errorf("it has more than %d characters", maxRequirement)
	}
	e := expression{host: o, tokens: requirementToken.FindAllString(requirement, -1)}
	if len(e.tokens) == 0 {
		return true, nil
	}
	met := e.sequence()
	if len(e.tokens) > 0 {
		e.fail(e.next())
	}
	return met && e.err == nil, e.err
}

var (
	requirementToken = regexp.MustCompile(`[A-Za-z]\w*|"[^"]*"|-?[0-9]+(?:\.[0-9]+)?|!\s*=|@\s*>|\S`)
	wordToken        = regexp.MustCompile(`^(?:[A-Za-z]\w*|"[^"]*")$`)
	leadingNumber    = regexp.MustCompile(`^\s*(-?[0-9]+)(\.[0-9]+)?`)
)

// expression evaluates tokens while it reads them.
type expression struct {
	host   Offer
	tokens []string
	err    error // the first one
}

// next returns "" at the end.
func (e *expression) next() (token string) {
	if len(e.tokens) > 0 {
		token, e.tokens = e.tokens[0], e.tokens[1:]
	}
	return token
}

func (e *expression) fail(token string) bool {
	switch e.tokens = nil; {
	case e.err != nil:
	case token == "":
		e.err = errors.New("it ends too early")
	default:
		e.err = fmt.Errorf("%q is not expected there", token)
	}
	return false
}

func (e *expression) sequence() bool {
	met := e.term()
	for len(e.tokens) > 0 && (e.tokens[0] == "&" || e.tokens[0] == "|") {
		if both, other := e.next() == "&", e.term(); both {
			met = met && other
		} else {
			met = met || other
		}
	}
	return met
}

func (e *expression) term() bool {
	switch token := e.next(); {
	case token == "!":
		return !e.term()
	case token == "(":
		met := e.sequence()
		if end := e.next(); end != ")" {
			return e.fail(end)
		}
		return met
	case wordToken.MatchString(token):
		return e.comparison(strings.Trim(token, `"`))
	default:
		return e.fail(token)
	}
}

func (e *expression) comparison(name string) bool {
	operator, operand := strings.Join(strings.Fields(e.next()), ""), e.next()
	isText := wordToken.MatchString(operand)
	switch {
	case strings.HasPrefix(name, "/"):
		e.err = errors.Join(e.err, fmt.Errorf("keepone does not evaluate paths such as %s", name))
		return false
	case !slices.Contains([]string{"=", "!=", "@>", "<", ">"}, operator), isText && (operator == "<" || operator == ">"):
		return e.fail(operator)
	case !isText && !leadingNumber.MatchString(operand):
		return e.fail(operand)
	case name == "CURRENT_VMS":
		vm, _ := strconv.Atoi(strings.Trim(operand, `"`))
		return slices.Contains(e.host.VMs, vm) != (operator == "!=")
	}
	values := e.host.Attributes[name]
	if operator != "@>" {
		values = values[:min(len(values), 1)]
	}
	return slices.ContainsFunc(values, func(value string) bool {
		if isText {
			pattern := strings.Trim(operand, `"`)
			return pattern != "" && matches(pattern, value) != (operator == "!=")
		}
		return compareNumbers(value, operator, operand)
	})
}

// compareNumbers cuts off the decimals of the value if the operand has none.
func compareNumbers(value, operator, operand string) bool {
	match := leadingNumber.FindStringSubmatch(value)
	if match == nil {
		return false
	}
	if strings.Contains(operand, ".") {
		match[1] += match[2]
	}
	have, _ := strconv.ParseFloat(match[1], 64) // both have only digits
	want, _ := strconv.ParseFloat(operand, 64)
	switch operator {
	case "<":
		return have < want
	case ">":
		return have > want
	}
	return (have == want) != (operator == "!=")
}

// matches is fnmatch(3) without flags: unlike in path.Match, * matches a slash too.
func matches(pattern, value string) bool {
	noSlash := strings.NewReplacer("/", "\x00", "[!", "[^")
	is, _ := path.Match(noSlash.Replace(pattern), strings.ReplaceAll(value, "/", "\x00")) // a bad pattern matches nothing
	return is
}
