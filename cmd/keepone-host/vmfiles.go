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
//	list        prints "ID KIND…" for each of the VMs that has a copy
//	renew HOST  prints "ID ok" or "ID failed CAUSE" for each of the VMs that runs on the host
//	put HOST    writes the copies of the VMs to the host
//	keep        removes the copies of all other VMs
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
		for _, vm := range vms {
			if err := store.Put(ctx, reach(args[1]), vm); err != nil {
				return err
			}
		}
		return nil
	}
	return fmt.Errorf("%w: unknown command or argument", errUsage)
}

// listCopies leaves out a VM whose manifest can't be read, because its copy can't be used.
func listCopies(store store.Store, vms []int, out io.Writer) {
	for _, vm := range vms {
		files, _ := store.Files(vm)
		words := []string{strconv.Itoa(vm)}
		for _, file := range files {
			words = append(words, file.Kind)
		}
		if len(files) > 0 {
			fmt.Fprintln(out, strings.Join(words, " "))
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
