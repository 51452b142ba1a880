package server

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/web/page"
)

// This file contains the buttons for `keepone vm start` and `keepone vm return`.

func isForVMs(a page.Action) bool { return a.Kind == page.StartVM || a.Kind == page.ReturnVMs }

func describeForVMs(a *page.Action) error {
	if a.Kind == page.ReturnVMs {
		a.Text = "The VMs that keepone has moved away migrate back live, two at a time. They keep running."
		return nil
	}
	a.Text = "keepone skips the start order, the limit of restarts, and any suspicion that the VM has caused a failure. " +
		"It still makes sure that no second copy runs."
	_, err := page.ParseVMs(a.ID)
	return err
}

// changeVMs sends an action to keeponed, and returns its result.
func (s *Server) changeVMs(ctx context.Context, token string, a page.Action, onLine func(json.RawMessage)) notice {
	service := core.ServiceName(a.Service)
	method, ask := opennebula.MethodReturnVMs, any(opennebula.ReturnRequest{Service: service, Host: a.Node})
	if a.Kind == page.StartVM {
		vms, _ := page.ParseVMs(a.ID) // describeForVMs has checked it
		method, ask = opennebula.MethodStartVMs, opennebula.StartVMsRequest{Service: service, VMs: vms, Host: a.Node}
	}
	var results opennebula.VMResults
	if err := s.daemon.Call(ctx, token, method, ask, onLine, &results); err != nil {
		return failure(err)
	}
	return noticeOfVMs(results)
}

// noticeOfVMs returns the refusals if there are any, and otherwise what was done.
func noticeOfVMs(results opennebula.VMResults) notice {
	const most = 5
	isRefused := results.Count(opennebula.VMRefused) > 0
	var texts []string
	for _, vm := range results.VMs {
		if !isRefused || vm.Result == opennebula.VMRefused {
			texts = append(texts, vm.Text())
		}
	}
	if more := len(texts) - most; more > 0 {
		texts = append(texts[:most], fmt.Sprintf("The same goes for %d more", more))
	}
	text := cmp.Or(strings.Join(texts, ". "), opennebula.NothingToReturn) + "."
	if isRefused {
		return notice{text: "Refused: " + text, refused: true}
	}
	return notice{text: "Done: " + text}
}
