package main

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
)

func allFlag(cmd *cobra.Command) {
	cmd.Flags().Bool("all", false, fmt.Sprintf("do not shorten the output to %d lines on a terminal", terminal.Screen))
}

func outputFlag(cmd *cobra.Command, output *string) {
	cmd.Flags().StringVarP(output, "output", "o", "text", "output `format`: text or json")
	completeFlag(cmd, "output", oneOf("text", "json"))
}

func checkOutput(output string) error {
	if output != "text" && output != "json" {
		return console.WrongUsage(fmt.Errorf("unknown output %q: it must be text or json", output))
	}
	return nil
}

func noWaitFlag(cmd *cobra.Command, noWait *bool) {
	cmd.Flags().BoolVar(noWait, "no-wait", false, "return as soon as the request is accepted")
}

// atMostOneFlag returns a usage error if the command line contains more than one of these flags.
func atMostOneFlag(cmd *cobra.Command, names ...string) error {
	var given []string
	for _, name := range names {
		if cmd.Flags().Changed(name) {
			given = append(given, "--"+name)
		}
	}
	if len(given) > 1 {
		return console.WrongUsage(fmt.Errorf("%s can't be combined", terminal.Names(given, "and")))
	}
	return nil
}

// durationFlag adds a flag for a duration. Use it instead of pflag's DurationVar, which does not accept days.
func durationFlag(cmd *cobra.Command, d *time.Duration, name string, defaultValue time.Duration, usage string) {
	*d = defaultValue
	cmd.Flags().Var((*durationValue)(d), name, usage)
}

type durationValue time.Duration

// Set implements pflag.Value.
func (v *durationValue) Set(text string) error {
	d, err := terminal.ParseDuration(text)
	if err != nil {
		return err
	}
	*v = durationValue(d)
	return nil
}

// String implements pflag.Value.
func (v *durationValue) String() string {
	if *v == 0 {
		return "0" // pflag omits this default from the help
	}
	return terminal.ExactDuration(time.Duration(*v))
}

// Type implements pflag.Value.
func (*durationValue) Type() string { return "duration" }

// flagError turns an error of pflag into a usage error that does not mention Go's parsing functions.
func flagError(_ *cobra.Command, err error) error {
	var invalid *pflag.InvalidValueError
	if !errors.As(err, &invalid) {
		return console.WrongUsage(err)
	}
	reason := invalid.Unwrap().Error()
	switch {
	case invalid.GetFlag().Value.Type() == "bool":
		reason = "it must be true or false"
	case strings.Contains(invalid.GetFlag().Value.Type(), "int"):
		reason = "the number is too large"
		if _, err := strconv.ParseUint(invalid.GetValue(), 0, 64); errors.Is(err, strconv.ErrSyntax) {
			reason = "it must be a whole number, 0 or more"
		}
	}
	return console.WrongUsage(fmt.Errorf("invalid value %q for --%s: %s", invalid.GetValue(), invalid.GetFlag().Name, reason))
}
