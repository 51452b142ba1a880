package oned

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// The operators of a comparison. Only opContains examines more than the first value of an attribute.
const (
	opEqual    = "="
	opNotEqual = "!="
	opLess     = "<"
	opGreater  = ">"
	opContains = "@>"
)

// comparison is the smallest part of a requirement, such as FREE_CPU > 60.
type comparison struct {
	name, operator, operand string
	isPattern               bool // the operand is a shell pattern, and otherwise a number
}

func (c comparison) holdsFor(host Offer) (bool, error) {
	if c.name == "CURRENT_VMS" && c.operator != opContains {
		return c.holdsForVMs(host.VMs)
	}
	values, err := host.values(c.name)
	if err != nil {
		return false, err
	}
	switch {
	case c.isPattern:
		return c.holdsForStrings(values)
	case strings.Contains(c.operand, "."):
		want, _ := strconv.ParseFloat(c.operand, 64) // the syntax is checked, and too many digits give infinity
		return compare(readFloats(values), c.operator, float32(want)), nil
	}
	return compare(readIntegers(values), c.operator, c.integer()), nil
}

// integer returns the operand as the scheduler's scanner does, which keeps only the lower 32 bits.
func (c comparison) integer() int32 {
	n, _ := strconv.ParseInt(c.operand, 10, 64) // too many digits give the nearest limit, as in the C library
	return int32(n)
}

// holdsForVMs evaluates a comparison with CURRENT_VMS. For the scheduler that attribute has the operand's value
// if such a VM is on the host, and otherwise -1.
func (c comparison) holdsForVMs(vms []int) (bool, error) {
	if c.isPattern { // the scheduler finds no VM by a string, and stores its -1 as one character
		return c.holdsForStrings([]string{"\xff"})
	}
	if c.operator == opLess || c.operator == opGreater || strings.Contains(c.operand, ".") {
		return false, fmt.Errorf("CURRENT_VMS %s %s has no defined result: use = or != with the ID of a VM", c.operator, c.operand)
	}
	value := int32(-1)
	if slices.Contains(vms, int(c.integer())) {
		value = c.integer()
	}
	return compare([]int32{value}, c.operator, c.integer()), nil
}

func (c comparison) holdsForStrings(values []string) (bool, error) {
	pattern, err := parsePattern(c.operand)
	if err != nil {
		return false, fmt.Errorf("pattern %q: %w", c.operand, err)
	}
	if c.operand == "" || len(values) == 0 { // for the scheduler nothing equals "", and nothing differs from it
		return false, nil
	}
	switch c.operator {
	case opContains:
		return slices.ContainsFunc(values, pattern.matches), nil
	case opNotEqual:
		return !pattern.matches(values[0]), nil
	}
	return pattern.matches(values[0]), nil
}

func compare[T int32 | float32](values []T, operator string, operand T) bool {
	if len(values) == 0 {
		return false
	}
	switch operator {
	case opContains:
		return slices.Contains(values, operand)
	case opLess:
		return values[0] < operand
	case opGreater:
		return values[0] > operand
	case opNotEqual:
		return values[0] != operand
	}
	return values[0] == operand
}

// The scheduler reads the number at the start of a value, in the type of the operand. It skips a value
// that does not start with a number, or that does not fit into 32 bits.
var (
	leadingInteger = regexp.MustCompile(`^\s*([-+]?[0-9]+)`)
	leadingFloat   = regexp.MustCompile(`^\s*([-+]?[0-9]*\.?[0-9]*(?:[eE][-+]?[0-9]*)?)`)
)

func readIntegers(values []string) []int32 {
	var all []int32
	for _, value := range values {
		match := leadingInteger.FindStringSubmatch(value)
		if match == nil {
			continue
		}
		if n, err := strconv.ParseInt(match[1], 10, 32); err == nil {
			all = append(all, int32(n))
		}
	}
	return all
}

func readFloats(values []string) []float32 {
	var all []float32
	for _, value := range values {
		start := leadingFloat.FindStringSubmatch(value)[1] // it matches every string
		if n, err := strconv.ParseFloat(start, 32); err == nil {
			all = append(all, float32(n))
		}
	}
	return all
}
