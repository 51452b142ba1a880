package oned

import "slices"

// HasLibvirt reports whether the host's driver runs its VMs with libvirt.
func (o Offer) HasLibvirt() bool {
	return !slices.Contains([]string{"lxc", "lxd", "firecracker", "vcenter"}, o.Driver)
}
