package oned

import "testing"

func TestParseRaw(t *testing.T) {
	devices := func(text string) string { return "<devices>" + text + "</devices>" }
	const smbios = `<qemu:arg value='-smbios'/><qemu:arg value='type=1,serial=7'/>`
	for want, texts := range map[Raw][]string{
		{}: {
			"", "\n", `<cpu mode='host-passthrough'/><os><bootmenu enable='yes'/></os>`,
			`<qemu:commandline>` + smbios + `</qemu:commandline>`,
			devices(`<serial type='pty'/><rng model='virtio'/><input type='tablet'/><interface type='bridge'/>`),
			devices(`<filesystem type='mount'><readonly/></filesystem><disk type='file' device='cdrom'/>`),
		},
		{MayWrite: true}: {
			devices(`<filesystem type='mount'/><video/>`), devices(`<video/>`) + devices(`<disk type='network'/>`),
			devices(`<memory model='nvdimm'/>`), `<devices>`, `<unheard-of/>`,
			`<qemu:commandline>` + smbios + `<qemu:arg value='-drive'/><qemu:arg value='file=/mnt/a'/></qemu:commandline>`,
		},
		{MayWrite: true, HostDevice: true}: {devices(`<hostdev type='usb'/>`), devices(`<disk type='block'/>`)},
		{HostDevice: true}: {
			devices(`<serial type='dev'/>`), devices(`<interface type='hostdev'/>`), devices(`<input type='evdev'/>`), devices(`<smartcard mode='host'/>`),
		},
		{UEFI: true}: {`<os firmware='efi'/>`, `<os><loader type='pflash'>/a</loader></os>`, `<os><nvram>/b</nvram></os>`},
		{TPM: true}:  {devices(`<tpm model='tpm-crb'/>`)},
	} {
		for _, text := range texts {
			if got := parseRaw(text); got != want {
				t.Errorf("%s: %+v, want %+v", text, got, want)
			}
		}
	}
}

func TestRawOfVMHostAndCluster(t *testing.T) {
	vm, err := parseDetails(`<VM><TEMPLATE>
<RAW><TYPE>lxc</TYPE><DATA><![CDATA[<devices><hostdev/></devices>]]></DATA></RAW>
<RAW><TYPE>KVM</TYPE><DATA><![CDATA[<os firmware='efi'/>]]></DATA></RAW></TEMPLATE></VM>`)
	if err != nil {
		t.Fatal(err)
	}
	hosts, err := parseOffers(`<HOST_POOL><HOST><ID>0</ID><CLUSTER_ID>5</CLUSTER_ID></HOST>
<HOST><ID>1</ID><CLUSTER_ID>5</CLUSTER_ID><TEMPLATE><RAW><![CDATA[<devices><tpm/></devices>]]></RAW></TEMPLATE></HOST></HOST_POOL>`,
		`<CLUSTER_POOL><CLUSTER><ID>5</ID><TEMPLATE><RAW><![CDATA[<devices><filesystem/></devices>]]></RAW></TEMPLATE></CLUSTER></CLUSTER_POOL>`, nil)
	if err != nil {
		t.Fatal(err)
	}
	for host, want := range []Raw{{UEFI: true, MayWrite: true}, {UEFI: true, TPM: true}} {
		if got := vm.RawOn(hosts[host]); got != want {
			t.Errorf("on host %d: %+v, want %+v", host, got, want)
		}
	}
}
