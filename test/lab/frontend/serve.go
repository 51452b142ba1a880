package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"time"
)

// serve runs both servers until ctx ends.
func serve(ctx context.Context, dir string) error {
	log, err := openDatabase(dir)
	if err != nil {
		return err
	}
	defer log.close()
	zone, leave, err := joinZone(ctx, log, dir)
	if err != nil {
		return err
	}
	defer leave()
	log.zone = zone
	records, err := net.Listen("tcp", ":2634")
	if err != nil {
		return fmt.Errorf("listen for records: %w", err)
	}
	calls, err := net.Listen("tcp", listenAddress()+":2633")
	if err != nil {
		return errors.Join(fmt.Errorf("listen for calls: %w", err), records.Close())
	}
	cloud, err := openCloud(ctx, log, filepath.Join(dir, "oned.log"))
	if err != nil {
		return errors.Join(err, records.Close(), calls.Close())
	}
	defer cloud.close()
	reports, err := net.Listen("tcp", ":4124")
	if err != nil {
		return errors.Join(fmt.Errorf("listen for reports of hosts: %w", err), records.Close(), calls.Close())
	}
	defer reports.Close()
	go cloud.serveReports(reports)
	pages := http.NewServeMux()
	pages.Handle("/", &oned{
		credentials: filepath.Join(dir, ".one", "one_auth"), objects: filepath.Join(dir, "objects"), cloud: cloud,
		servers: serverPool(filepath.Join(dir, "servers")), zone: zone,
	})
	if zone != nil {
		pages.Handle("POST /raft", zone)
	}
	pages.HandleFunc("GET /well", well)
	server := &http.Server{Handler: pages, ReadHeaderTimeout: 5 * time.Second}
	ended := make(chan error, 3)
	if err := notifyReady(); err != nil {
		ended <- err
	}
	go func() { ended <- server.Serve(calls) }()
	go func() { ended <- log.serve(records) }()
	select {
	case <-ctx.Done():
		err = nil
	case err = <-ended:
	case <-log.ended:
		err = fmt.Errorf("write records: %w", log.broken)
	}
	return errors.Join(err, server.Close(), ignoreClosed(records.Close()))
}

// wellFile exists while the page must report success. It is in memory, so it is gone after a
// restart of the container.
const wellFile = "/tmp/well"

// well serves a page for probes that do not use XML-RPC.
func well(w http.ResponseWriter, _ *http.Request) {
	if _, err := os.Stat(wellFile); err != nil {
		http.Error(w, "not well: "+wellFile+" is missing", http.StatusServiceUnavailable)
		return
	}
	_, _ = io.WriteString(w, "well\n")
}

func ignoreClosed(err error) error {
	if errors.Is(err, net.ErrClosed) {
		return nil
	}
	return err
}

var listenSetting = regexp.MustCompile(`(?m)^LISTEN_ADDRESS *= *"(.*)"`)

// listenAddress returns LISTEN_ADDRESS of oned.conf, or "" for all addresses.
func listenAddress() string {
	conf, _ := os.ReadFile("/etc/one/oned.conf") // the small container has none
	if match := listenSetting.FindSubmatch(conf); match != nil {
		return string(match[1])
	}
	return ""
}
