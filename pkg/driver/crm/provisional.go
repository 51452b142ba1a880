package crm

import (
	"context"
	"errors"
	"fmt"
	"strings"
)

// An administrator who disables a resource that is disabled already leaves no trace in the CIB. A stop that may be withdrawn
// therefore has its own spelling of the role. Pacemaker ignores the case, and pcs, crmsh and Stop replace it by the usual one.

// The target-roles that StopProvisionally sets.
const (
	// ProvisionalRole is for a resource that is to stay stopped, unless its stop fails.
	ProvisionalRole = "STOPPED"
	// TemporaryRole is for a resource that is to start again, also if the node that has stopped it is lost.
	TemporaryRole = "STOPped"
)

// IsStoppedProvisionally reports whether the resource has one of these roles.
func (r Resource) IsStoppedProvisionally() bool {
	return r.TargetRole == ProvisionalRole || r.TargetRole == TemporaryRole
}

// IsDisabled reports whether the resource's target-role stops it.
func (r Resource) IsDisabled() bool { return strings.EqualFold(r.TargetRole, "Stopped") }

// StopProvisionally disables a resource until WithdrawStop or Start.
func StopProvisionally(ctx context.Context, resource, role string) error {
	return run(ctx, queryTimeout, "set target-role of "+resource, targetRoleCommand(resource, role)...)
}

// WithdrawStop undoes StopProvisionally. It changes nothing if somebody has set the target-role since.
func WithdrawStop(ctx context.Context, resource string) error {
	return changeProvisionalStop(ctx, "withdraw the stop of "+resource, resource, "--delete")
}

// ConfirmStop turns a provisional stop into that of Stop. It changes nothing if somebody has set or deleted the target-role since.
func ConfirmStop(ctx context.Context, resource string) error {
	pair := fmt.Sprintf(`<nvpair id="%s-meta_attributes-target-role" name="target-role" value="Stopped"/>`, resource)
	return changeProvisionalStop(ctx, "confirm the stop of "+resource, resource, "--replace", "--xml-text", pair)
}

// changeProvisionalStop compares and changes the target-role in one request, so that no other change comes in between.
func changeProvisionalStop(ctx context.Context, what, resource string, change ...string) error {
	path := fmt.Sprintf("//resources//*[@id='%s']//nvpair[@name='target-role' and (@value='%s' or @value='%s')]", resource, ProvisionalRole, TemporaryRole)
	err := run(ctx, queryTimeout, what, append([]string{"cibadmin", "--xpath", path}, change...)...)
	if errors.Is(err, ErrUnknown) { // nothing matches
		return nil
	}
	return err
}
