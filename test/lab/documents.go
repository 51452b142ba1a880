package lab

import (
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"
)

const (
	// recordType is the type of the documents that are records. OneFlow has the types from 100.
	recordType = 7700
	// documentPace is the shortest time between two documents of a client. A real OpenNebula needs the processors for its VMs.
	documentPace = 200 * time.Millisecond
	// documentBound limits a call that has been sent.
	documentBound = 3 * time.Second
)

// documents keeps records as documents of OpenNebula, which is the least that its API stores.
type documents struct {
	ctx  context.Context //nolint:containedctx // of the connection that this stands for
	addr string
}

// errNotSent is in the error of a call that has not reached the front-end.
var errNotSent = errors.New("not sent")

func (d documents) call(method string, args ...any) (string, error) {
	ctx, cancel := context.WithTimeout(d.ctx, documentBound)
	defer cancel()
	text, err := CallOned(ctx, d.addr, Session, method, args...)
	if failure, is := errors.AsType[*net.OpError](err); is && failure.Op == "dial" {
		err = errors.Join(errNotSent, err)
	}
	return text, err
}

func (d documents) append(n uint64) error {
	_, err := d.call("one.document.allocate", fmt.Sprint("NAME = ", n), recordType)
	return err
}

func (d documents) list() ([]uint64, error) {
	const ofAllUsers, noLimit = -2, -1
	text, err := d.call("one.documentpool.info", ofAllUsers, noLimit, noLimit, recordType)
	if err != nil {
		return nil, err
	}
	type document struct {
		ID     int    `xml:"ID"`
		Number uint64 `xml:"NAME"`
	}
	var pool struct {
		Documents []document `xml:"DOCUMENT"`
	}
	if err := xml.Unmarshal([]byte(text), &pool); err != nil {
		return nil, fmt.Errorf("read documents: %w", err)
	}
	slices.SortFunc(pool.Documents, func(a, b document) int { return a.ID - b.ID }) // OpenNebula lists the newest first
	var numbers []uint64
	for _, d := range pool.Documents {
		numbers = append(numbers, d.Number)
	}
	return numbers, nil
}

func (d documents) count() (int, error) {
	all, err := d.list()
	return len(all), err
}

func (documents) close() {}
