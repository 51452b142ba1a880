package oned

import (
	"testing"
)

func TestTenants(t *testing.T) {
	const groups = `<GROUP_POOL><GROUP><ID>1</ID><TEMPLATE></TEMPLATE></GROUP><QUOTAS><ID>1</ID></QUOTAS>
		<GROUP><ID>100</ID><TEMPLATE><KEEPONE_PRIORITY><![CDATA[ 20 ]]></KEEPONE_PRIORITY></TEMPLATE></GROUP><DEFAULT_GROUP_QUOTAS/></GROUP_POOL>`
	const vdcs = `<VDC_POOL><VDC><GROUPS><ID>1</ID></GROUPS><CLUSTERS><CLUSTER><ZONE_ID>0</ZONE_ID><CLUSTER_ID>-10</CLUSTER_ID></CLUSTER></CLUSTERS></VDC>
		<VDC><GROUPS><ID>100</ID></GROUPS><HOSTS><HOST><ZONE_ID>0</ZONE_ID><HOST_ID>3</HOST_ID></HOST></HOSTS></VDC></VDC_POOL>`
	all, err := parseTenants(groups, vdcs)
	third, fourth := Offer{Host: Host{ID: 3}}, Offer{Host: Host{ID: 4}}
	if err != nil || all[1].Priority != 0 || all[100].Priority != 20 || !all[1].MayUse(fourth) || !all[100].MayUse(third) || all[100].MayUse(fourth) {
		t.Errorf("%+v, %v", all, err)
	}
}

func TestTenantOfAVM(t *testing.T) {
	for owner, want := range map[string]int{"<UID>0</UID><GID>100</GID>": NoTenant, "<UID>5</UID><GID>0</GID>": NoTenant, "<UID>5</UID><GID>100</GID>": 100} {
		if d, err := parseDetails("<VM>" + owner + "</VM>"); err != nil || d.Tenant != want {
			t.Errorf("%s: %d, %v", owner, d.Tenant, err)
		}
	}
}
