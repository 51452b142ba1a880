package api

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/cloud"
)

// asOneadmin runs a script in the front-end.
func asOneadmin(ctx context.Context, c *harness.Cluster, script string) error {
	holder, _, err := c.Holder(ctx, c.AnyUp())
	if err != nil {
		return err
	}
	_, err = c.Keepone(ctx, holder, "service", "shell", harness.Service, "--", "runuser", "-l", "oneadmin", "-c", script)
	return err
}

// isBeforeVersion7 reports whether the front-end is OpenNebula 6.
func isBeforeVersion7(ctx context.Context, s *cloud.Estate) (bool, error) {
	version, err := s.Oned(ctx, "one.system.version")
	return strings.HasPrefix(version, "6."), err
}

// templateOfRole creates a VM template with some lines, and returns the members of a role's JSON that name it.
func templateOfRole(ctx context.Context, s *cloud.Estate, lines string) (string, error) {
	template, err := s.Allocate(ctx, "template", s.VMTemplate(lines))
	if err != nil {
		return "", err
	}
	isOld, err := isBeforeVersion7(ctx, s)
	if isOld {
		return fmt.Sprintf(`"vm_template": %d`, template), err
	}
	return fmt.Sprintf(`"type": "vm", "template_id": %d`, template), err
}

// instantiateService starts a service of OneFlow whose JSON has some more members.
func instantiateService(ctx context.Context, s *cloud.Estate, name, members string) error {
	service := fmt.Sprintf(`{"name": %q, "deployment": "straight", %s}`, name, members)
	return asOneadmin(ctx, s.Cluster, fmt.Sprintf("echo '%s' >flow.json && oneflow-template create flow.json && oneflow-template instantiate %s", service, name))
}

// deployService starts a service of OneFlow whose second VM waits for the first one.
func (in *interruption) deployService(ctx context.Context) error {
	name := fmt.Sprint("shop-", in.rounds)
	template, err := templateOfRole(ctx, in.Estate, fmt.Sprintf("NAME = %s\nSCHED_REQUIREMENTS = \"ID = %d\"", name, in.HostID(in.hosts[1])))
	if err != nil {
		return err
	}
	roles := fmt.Sprintf(`"roles": [{"name": "db", "cardinality": 1, %s}, {"name": "web", "cardinality": 1, "parents": ["db"], %[1]s}]`, template)
	return instantiateService(ctx, in.Estate, name, roles)
}

// expectServicesRun returns an error unless each service of OneFlow is in the state RUNNING.
func (in *interruption) expectServicesRun(ctx context.Context) error {
	const serviceType, running = 100, 2
	var pool struct {
		Bodies []string `xml:"DOCUMENT>TEMPLATE>BODY"`
	}
	if err := in.Read(ctx, &pool, "one.documentpool.info", -2, -1, -1, serviceType); err != nil {
		return err
	}
	for _, body := range pool.Bodies {
		var service struct {
			Name  string
			State int
		}
		if err := json.Unmarshal([]byte(body), &service); err != nil {
			return err
		}
		if service.State != running {
			return fmt.Errorf("the service %s has the state %d", service.Name, service.State)
		}
	}
	return nil
}
