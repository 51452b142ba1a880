package ceph

import "testing"

func TestCaps(t *testing.T) {
	for name, c := range map[string]struct {
		uses []Use
		osd  string
	}{
		"one pool":              {[]Use{{Pool: "rbd"}, {Pool: "rbd"}}, "profile rbd pool=rbd"},
		"data pool":             {[]Use{{Pool: "rbd"}, {Pool: "data"}}, "profile rbd pool=data, profile rbd pool=rbd"},
		"namespace":             {[]Use{{Pool: "rbd", Namespace: "cloud"}}, "profile rbd pool=rbd namespace=cloud"},
		"namespace and pool":    {[]Use{{Pool: "rbd", Namespace: "cloud"}, {Pool: "rbd"}}, "profile rbd pool=rbd"},
		"parent in another":     {[]Use{{Pool: "rbd"}, {Pool: "base", ReadOnly: true}}, "profile rbd-read-only pool=base, profile rbd pool=rbd"},
		"parent in the same":    {[]Use{{Pool: "rbd", ReadOnly: true}, {Pool: "rbd"}}, "profile rbd pool=rbd"},
		"parent in its pool":    {[]Use{{Pool: "rbd", Namespace: "cloud"}, {Pool: "rbd", ReadOnly: true}}, "profile rbd-read-only pool=rbd, profile rbd pool=rbd namespace=cloud"},
		"parent in a namespace": {[]Use{{Pool: "rbd"}, {Pool: "rbd", Namespace: "base", ReadOnly: true}}, "profile rbd pool=rbd"},
	} {
		if got := NewCaps(c.uses); got.OSD != c.osd {
			t.Errorf("%s: %s", name, got.OSD)
		}
	}
}
