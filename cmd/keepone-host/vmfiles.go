package main

import (
	"context"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/keepone-ha/keepone/pkg/opennebula/vmfiles/store"
)

// runForVMFiles carries out a command that keeponed runs. It reads the IDs of VMs from standard input.
//
//	list          prints "ID KIND… [DOUBT]" for each of the VMs that has a copy
//	renew HOST    prints "ID ok" or "ID failed CAUSE" for each of the VMs that runs on the host
//	put HOST      writes the copies of the VMs to the host
//	restore HOST  does that for their own host
//	trust, drop   record an operator's decision about their copies
//	keep          removes the copies of all other VMs
func runForVMFiles(ctx context.Context, store store.Store, reach func(string) store.Host, args []string, in io.Reader, out io.Writer) error {
	vms, err := readIDs(in)
	if err != nil {
		return err
	}
	switch {
	case len(args) == 1 && args[0] == "list":
		listCopies(store, vms, out)
		return nil
	case len(args) == 1 && args[0] == "keep":
		return store.Keep(vms)
	case len(args) == 2 && args[0] == "renew":
		results, err := store.Renew(ctx, reach(args[1]), vms)
		for _, vm := range vms {
			if failure, runs := results[vm]; failure != nil {
				fmt.Fprintf(out, "%d failed %.300s\n", vm, strings.Join(strings.Fields(failure.Error()), " "))
			} else if runs {
				fmt.Fprintf(out, "%d ok\n", vm)
			}
		}
		return err
	case len(args) == 2 && args[0] == "put":
		return forEach(vms, func(vm int) error { return store.Put(ctx, reach(args[1]), vm) })
	case len(args) == 2 && args[0] == "restore":
		return forEach(vms, func(vm int) error { return store.Restore(ctx, reach(args[1]), vm) })
	case len(args) == 1 && args[0] == "trust":
		return forEach(vms, store.Trust)
	case len(args) == 1 && args[0] == "drop":
		return forEach(vms, store.Drop)
	}
	return fmt.Errorf("%w: unknown command or argument", errUsage)
}

func forEach(vms []int, do func(vm int) error) error {
	for _, vm := range vms {
		if err := do(vm); err != nil {
			return err
		}
	}
	return nil
}

// listCopies leaves out a VM whose manifest can't be read, because its copy can't be used.
func listCopies(store store.Store, vms []int, out io.Writer) {
	for _, vm := range vms {
		if words, _ := store.Describe(vm); len(words) > 0 {
			fmt.Fprintln(out, vm, strings.Join(words, " "))
		}
	}
}

func readIDs(in io.Reader) ([]int, error) {
	text, err := io.ReadAll(io.LimitReader(in, maxInput))
	if err != nil {
		return nil, err
	}
	var vms []int
	for word := range strings.FieldsSeq(string(text)) {
		vm, err := strconv.Atoi(word)
		if err != nil || vm < 0 {
			return nil, fmt.Errorf("%w: %q is not the ID of a VM", errUsage, word)
		}
		vms = append(vms, vm)
	}
	return vms, nil
}
