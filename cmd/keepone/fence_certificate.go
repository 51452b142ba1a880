package main

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
)

func acceptCertificateCommand(c *console.Console) *cobra.Command {
	return &cobra.Command{
		Use:   "accept-certificate [FINGERPRINT]",
		Short: "Trust the new certificate of a fence device",
		Long: "keepone pins the certificate of each fence device with the option ssl_insecure, and sends the login to no other. " +
			"This command shows the certificate that the nodes have refused, and pins it instead. Compare its SHA-256 fingerprint " +
			"with the one on the device's console first.\n\nIf there are several, specify the fingerprint of the one to accept.",
		Example: "keepone fence accept-certificate",
		Args:    cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return acceptCertificate(cmd.Context(), c, strings.Join(args, ""))
		},
	}
}

// acceptCertificate pins the refused certificate with a fingerprint, or the only one if fingerprint is empty.
func acceptCertificate(ctx context.Context, c *console.Console, fingerprint string) error {
	snapshot, err := c.Snapshot(ctx)
	if err != nil {
		return err
	}
	changed := snapshot.Facts.ChangedCertificates()
	if len(changed) == 0 {
		return fmt.Errorf("%w: no node has seen a changed certificate. `keepone fence check` tests the devices now", console.ErrRefused)
	}
	for _, one := range changed {
		var machines []string
		for _, name := range one.Machines {
			machines = append(machines, string(name))
		}
		c.Printf("%s, which fences %s:\n  pinned: %s\n  new:    %s\n", one.Device, terminal.Names(machines, "and"), one.Pinned, one.Fingerprint)
	}
	wanted := strings.ToLower(strings.ReplaceAll(fingerprint, ":", "")) // as openssl and browsers print it
	changed = slices.DeleteFunc(changed, func(one api.ChangedCertificate) bool { return wanted != "" && one.Fingerprint != wanted })
	switch {
	case len(changed) == 0:
		return fmt.Errorf("%w: no device shows a certificate with that fingerprint", console.ErrRefused)
	case len(changed) > 1 && wanted == "":
		return fmt.Errorf("%w: there are several new certificates: specify the fingerprint of one", console.ErrRefused)
	}
	if err := c.Confirm(ctx, "keepone will send the device's login to whoever has the new certificate."); err != nil {
		return err
	}
	for _, one := range changed {
		if err := c.CallAndFollow(ctx, api.MethodAcceptCertificate, one, &struct{}{}); err != nil {
			return err
		}
		c.Printf("Done: the new certificate of %s is pinned.\n", one.Device)
	}
	return nil
}
