package main

import (
	"context"
	"fmt"
	"io"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/availability"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/notify"
	"github.com/keepone-ha/keepone/pkg/status"
	"github.com/keepone-ha/keepone/pkg/status/report"
)

// defaultHistoryEvents is the number of events that `keepone history` lists without -n and --all.
const defaultHistoryEvents = 40

// fetchHistory returns the newest events. An empty service means all services, limit 0 all events.
func fetchHistory(ctx context.Context, c *console.Console, service string, limit int) (report.History, error) {
	snapshot, err := c.Snapshot(ctx)
	if err != nil {
		return report.History{}, err
	}
	h := report.NewHistory(snapshot.State.History, core.ServiceName(service), limit)
	start, _ := snapshot.State.HistoryStart()
	h.GoneUntil = start.Wall
	return h, nil
}

func historyCommand(c *console.Console) *cobra.Command {
	var service, sinceText string
	var limit int
	var all, summary, incidents bool
	cmd := reportCommand(c, &cobra.Command{
		Use:   "history",
		Short: "List what keepone did and why, newest last",
		Long: "Lists failovers, fences, requests of operators and other events. `keepone explain ID` shows one of them in detail. " +
			"--incidents groups them by their cause, as the web page does.\n\n" +
			"The default is the newest 40 events. On a terminal the list is shortened to one screen, unless you use -n or --all.",
		Annotations: map[string]string{likelyFlag: "service"},
		Example:     "keepone history\nkeepone history --incidents\nkeepone history --since 12h\nkeepone history --service one -n 100\nkeepone history --summary",
	}, func(cmd *cobra.Command, _ []string) (result, error) {
		if limit < 0 {
			return result{}, console.WrongUsage(fmt.Errorf("-n %d: the count can't be negative. --all shows every event", limit))
		}
		if summary {
			return availabilitySummary(cmd.Context(), c, service)
		}
		since, err := parseSince(sinceText, time.Now())
		if err != nil {
			return result{}, err
		}
		if all || (sinceText != "" && !cmd.Flags().Changed("lines")) {
			limit = 0
		}
		if incidents {
			return listIncidents(cmd.Context(), c, service, since, limit)
		}
		h, err := fetchHistory(cmd.Context(), c, service, 0)
		h.Events = newestSince(h.Events, since, limit, func(e report.Event) time.Time {
			at, _ := time.Parse(time.RFC3339, e.At) // an event without a time counts as old
			return at
		})
		if isCutShort(len(h.Events), limit, since, h.GoneUntil) {
			h.GoneUntil = time.Time{}
		}
		return result{value: h, text: func(w io.Writer, s terminal.Style) error { return report.HistoryText(w, h, s) }}, err
	})
	cmd.Flags().StringVar(&service, "service", "", "only show the events of this `service`")
	cmd.Flags().IntVarP(&limit, "lines", "n", defaultHistoryEvents, "`number` of events to show")
	cmd.Flags().StringVar(&sinceText, "since", "", "only show the events since an age or a `time` in UTC, such as 12h or 2027-01-04")
	cmd.Flags().BoolVar(&all, "all", false, "show all stored events")
	cmd.Flags().BoolVar(&summary, "summary", false, "show the availability of each service over 30 days instead")
	cmd.Flags().BoolVar(&incidents, "incidents", false, "show one entry for each incident, with what was down and for how long")
	cmd.MarkFlagsMutuallyExclusive("summary", "incidents")
	cmd.MarkFlagsMutuallyExclusive("summary", "since")
	return cmd
}

// listIncidents returns the result of `keepone history --incidents`.
func listIncidents(ctx context.Context, c *console.Console, service string, since time.Time, limit int) (result, error) {
	snapshot, err := c.Snapshot(ctx)
	if err != nil {
		return result{}, err
	}
	list := notify.NewIncidentList(snapshot, status.NewStatus(snapshot, c.Views), core.ServiceName(service), 0)
	list.Incidents = newestSince(list.Incidents, since, limit, func(one notify.Incident) time.Time { return one.Began })
	if isCutShort(len(list.Incidents), limit, since, list.GoneUntil) {
		list.GoneUntil = time.Time{}
	}
	return result{value: list, text: func(w io.Writer, style terminal.Style) error { return notify.IncidentsText(w, list, style) }}, nil
}

// isCutShort reports whether the flags end a list before it reaches the entries that are no longer stored.
func isCutShort(length, limit int, since, goneUntil time.Time) bool {
	return (limit > 0 && length == limit) || since.After(goneUntil)
}

// availabilitySummary returns the result of `keepone history --summary`.
func availabilitySummary(ctx context.Context, c *console.Console, service string) (result, error) {
	snapshot, err := c.Snapshot(ctx)
	if err != nil {
		return result{}, err
	}
	if service != "" && snapshot.State.Spec.Service(core.ServiceName(service)) == nil {
		return result{}, console.WrongUsage(fmt.Errorf("there is no service %q: `keepone service list` shows them", service))
	}
	s := availability.NewSummary(status.NewStatus(snapshot, c.Views), service)
	return result{value: s, text: func(w io.Writer, style terminal.Style) error { return availability.SummaryText(w, s, style) }}, nil
}

func explainCommand(c *console.Console) *cobra.Command {
	return screenCommand(c, &cobra.Command{
		Use:   "explain ID",
		Short: "Show one failover or other event, step by step",
		Long: "Shows the event with the related events around it. Use it to find out why a failover happened and where its time went. " +
			"`keepone history` lists the IDs.",
		Args:              cobra.ExactArgs(1),
		Example:           "keepone explain 37",
		ValidArgsFunction: completeArguments(c, eventIDs),
	}, func(cmd *cobra.Command, args []string) (result, error) {
		id, err := strconv.ParseUint(args[0], 10, 64)
		if err != nil {
			return result{}, console.WrongUsage(fmt.Errorf("%q is not an ID: `keepone history` shows them", args[0]))
		}
		snapshot, err := c.Snapshot(cmd.Context())
		if err != nil {
			return result{}, err
		}
		x, err := report.NewExplanation(report.NewHistory(snapshot.State.History, "", 0), snapshot.State.Spec, id)
		return result{value: x, text: func(w io.Writer, s terminal.Style) error { return report.ExplanationText(w, x, s) }}, err
	})
}
