package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"time"
)

// oned waits five seconds before an election, and 15 more after its start. Shorter times make an election more likely
// while the servers of a zone stop.
const (
	electionTimeout = 2 * time.Second // and up to as much again
	heartbeatEvery  = 300 * time.Millisecond
	peerTimeout     = time.Second
	maxEntries      = 200 // of one request
)

// States of a server, with oned's numbers.
const (
	stateCandidate = 1
	stateFollower  = 2
	stateLeader    = 3
)

// entry is a record in the log of a zone.
type entry struct{ Term, Number int64 }

// raft replicates the records between the servers of a zone. As in oned, the log is a table beside the records, and
// a follower applies an entry only when a later request says that it is committed. The database of a follower
// therefore lacks the last acknowledged records. Other objects than records are not replicated.
type raft struct {
	store *records
	id    int
	peers []zoneServer
	roles chan bool // receives whether this server leads, for the hooks

	leading sync.Mutex // held while the leader sends its log

	mu       sync.Mutex
	state    int
	term     int64
	votedFor int
	log      []entry     // entry i has the index i+1
	applied  int         // number of entries that are in the table of records
	next     map[int]int // of a leader, by peer: how many entries the peer is assumed to have
	ready    bool        // the leader has applied the log that it had at its election
	deadline time.Time   // of the next election
}

const raftTables = `CREATE TABLE IF NOT EXISTS logdb (log_index INTEGER PRIMARY KEY, term INTEGER, number INTEGER, applied INTEGER);
CREATE TABLE IF NOT EXISTS raft (term INTEGER, voted_for INTEGER);
INSERT INTO raft SELECT 0, -1 WHERE NOT EXISTS (SELECT * FROM raft);
CREATE TRIGGER IF NOT EXISTS apply AFTER UPDATE OF applied ON logdb BEGIN INSERT INTO records (number) VALUES (new.number); END`

// openRaft reads the state of a server from a SQLite database.
func openRaft(store *records, id int, servers []zoneServer) (*raft, error) {
	r := &raft{store: store, id: id, state: stateFollower, roles: make(chan bool, 64)}
	r.peers = slices.DeleteFunc(slices.Clone(servers), func(s zoneServer) bool { return s.id == id })
	if err := store.write(raftTables); err != nil {
		return nil, fmt.Errorf("open log: %w", err)
	}
	if err := store.db.QueryRow("SELECT term, voted_for FROM raft").Scan(&r.term, &r.votedFor); err != nil {
		return nil, fmt.Errorf("open log: %w", err)
	}
	rows, err := store.db.Query("SELECT term, number, applied FROM logdb ORDER BY log_index")
	if err != nil {
		return nil, fmt.Errorf("open log: %w", err)
	}
	defer rows.Close()
	for rows.Next() {
		var e entry
		var applied int
		if err := rows.Scan(&e.Term, &e.Number, &applied); err != nil {
			return nil, fmt.Errorf("open log: %w", err)
		}
		r.log = append(r.log, e)
		r.applied += applied
	}
	r.postponeElection()
	r.roles <- false // oned runs the follower's hook when it starts
	return r, rows.Err()
}

// status is the response to one.zone.raftstatus.
func (r *raft) status() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return fmt.Sprintf("<RAFT><SERVER_ID>%d</SERVER_ID><STATE>%d</STATE><TERM>%d</TERM><VOTEDFOR>%d</VOTEDFOR><COMMIT>%d</COMMIT>"+
		"<LOG_INDEX>%d</LOG_INDEX><LOG_TERM>%d</LOG_TERM><FEDLOG_INDEX>-1</FEDLOG_INDEX></RAFT>", r.id, r.state, r.term, r.votedFor, r.applied, len(r.log), r.termAt(len(r.log)))
}

func (r *raft) isReady() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.state == stateLeader && r.ready
}

func (r *raft) isMajority(servers int) bool { return 2*servers > len(r.peers)+1 }

// The following methods need r.mu.

func (r *raft) termAt(index int) int64 {
	if index == 0 {
		return 0
	}
	return r.log[index-1].Term
}

func (r *raft) postponeElection() {
	r.deadline = time.Now().Add(electionTimeout + rand.N(electionTimeout))
}

func (r *raft) become(state int) {
	if (state == stateLeader) != (r.state == stateLeader) {
		r.roles <- state == stateLeader
		r.postponeElection()
	}
	r.state = state
}

func (r *raft) vote(term int64, server int) error {
	r.term, r.votedFor = term, server
	return r.store.write("UPDATE raft SET term = ?, voted_for = ?", term, server)
}

// observe makes this server a follower if another one has a later term.
func (r *raft) observe(term int64) error {
	if term <= r.term {
		return nil
	}
	r.become(stateFollower)
	return r.vote(term, -1)
}

// extend adds entries to the log in one transaction.
func (r *raft) extend(entries ...entry) error {
	if len(entries) == 0 {
		return nil
	}
	list, err := json.Marshal(entries)
	if err == nil {
		err = r.store.write("INSERT INTO logdb SELECT ? + key, value ->> 'Term', value ->> 'Number', 0 FROM json_each(?)", len(r.log)+1, string(list))
	}
	if err == nil {
		r.log = append(r.log, entries...)
	}
	return err
}

// apply copies the entries up to an index to the table of records.
func (r *raft) apply(index int) error {
	if index <= r.applied {
		return nil
	}
	err := r.store.write("UPDATE logdb SET applied = 1 WHERE log_index > ? AND log_index <= ?", r.applied, index)
	if err == nil {
		r.applied = index
	}
	return err
}

// peerRequest asks for a vote, or carries entries of the leader. Index and IndexTerm describe the candidate's last
// entry, or the entry before Entries.
type peerRequest struct {
	IsVote    bool
	From      int
	Term      int64
	Index     int
	IndexTerm int64
	Entries   []entry
	Commit    int
}

type peerResponse struct {
	OK      bool
	Term    int64
	Applied int // entries that match the log of any leader
}

// ServeHTTP handles a request of another server.
func (r *raft) ServeHTTP(w http.ResponseWriter, in *http.Request) {
	var request peerRequest
	if err := json.NewDecoder(in.Body).Decode(&request); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	var ok bool
	err := r.observe(request.Term)
	switch {
	case err != nil || request.Term < r.term:
	case request.IsVote:
		ok, err = r.grantVote(request)
	default:
		ok, err = r.acceptEntries(request)
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	_ = json.NewEncoder(w).Encode(peerResponse{ok, r.term, r.applied}) // the sender repeats its request
}

func (r *raft) grantVote(request peerRequest) (bool, error) {
	own := r.termAt(len(r.log))
	isBehind := request.IndexTerm < own || (request.IndexTerm == own && request.Index < len(r.log))
	if isBehind || (r.votedFor >= 0 && r.votedFor != request.From) {
		return false, nil
	}
	r.postponeElection()
	return true, r.vote(r.term, request.From)
}

func (r *raft) acceptEntries(request peerRequest) (bool, error) {
	r.become(stateFollower)
	r.postponeElection()
	if request.Index > len(r.log) || r.termAt(request.Index) != request.IndexTerm {
		return false, nil
	}
	same, fresh := request.Index, request.Entries
	for len(fresh) > 0 && same < len(r.log) && r.log[same].Term == fresh[0].Term {
		same++
		fresh = fresh[1:]
	}
	if len(fresh) > 0 && same < len(r.log) {
		if err := r.store.write("DELETE FROM logdb WHERE log_index > ?", same); err != nil {
			return false, err
		}
		r.log = r.log[:same]
	}
	if err := r.extend(fresh...); err != nil {
		return false, err
	}
	return true, r.apply(min(request.Commit, request.Index+len(request.Entries)))
}

// send sends a request to another server. The caller does not hold r.mu.
func (r *raft) send(ctx context.Context, to zoneServer, request peerRequest) (response peerResponse, err error) {
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	body, err := json.Marshal(request)
	if err != nil {
		return response, err
	}
	out, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+to.address+"/raft", bytes.NewReader(body))
	if err != nil {
		return response, err
	}
	in, err := http.DefaultClient.Do(out)
	if err != nil {
		return response, err
	}
	defer in.Body.Close()
	if err := json.NewDecoder(in.Body).Decode(&response); err != nil {
		return response, err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return response, r.observe(response.Term)
}

// poll calls agrees for all peers at once. It returns as soon as a majority agrees, or when all have responded.
func (r *raft) poll(agrees func(zoneServer) bool) bool {
	results := make(chan bool, len(r.peers))
	for _, peer := range r.peers {
		go func() { results <- agrees(peer) }() // exits within peerTimeout
	}
	count := 1
	for range r.peers {
		if r.isMajority(count) {
			break
		}
		if <-results {
			count++
		}
	}
	return r.isMajority(count)
}

// run sends heartbeats and starts elections until ctx is done.
func (r *raft) run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(heartbeatEvery):
		}
		r.mu.Lock()
		leads, isDue := r.state == stateLeader, time.Now().After(r.deadline)
		r.mu.Unlock()
		if leads {
			_ = r.replicate(ctx, nil) // like oned, a leader without a majority remains the leader
		} else if isDue {
			r.campaign(ctx)
		}
	}
}

func (r *raft) campaign(ctx context.Context) {
	r.mu.Lock()
	r.become(stateCandidate)
	r.postponeElection()
	err := r.vote(r.term+1, r.id)
	request := peerRequest{IsVote: true, From: r.id, Term: r.term, Index: len(r.log), IndexTerm: r.termAt(len(r.log))}
	r.mu.Unlock()
	won := err == nil && r.poll(func(peer zoneServer) bool {
		response, err := r.send(ctx, peer, request)
		return err == nil && response.OK
	})
	r.mu.Lock()
	defer r.mu.Unlock()
	if won && r.state == stateCandidate && r.term == request.Term {
		r.become(stateLeader)
		r.ready = false
		r.next = map[int]int{}
		for _, peer := range r.peers {
			r.next[peer.id] = len(r.log)
		}
	}
}

var errNotCommitted = errors.New("this server is not the leader of a majority")

// commit returns when a majority has a record in its log, and this server has applied it.
func (r *raft) commit(number int64) error {
	if !r.isReady() {
		return errNotCommitted
	}
	return r.replicate(context.Background(), []int64{number})
}

// replicate adds records to the leader's log, sends the log to the peers, and applies it if a majority has it.
func (r *raft) replicate(ctx context.Context, numbers []int64) error {
	r.leading.Lock()
	defer r.leading.Unlock()
	r.mu.Lock()
	err := errNotCommitted
	if r.state == stateLeader {
		var entries []entry
		for _, number := range numbers {
			entries = append(entries, entry{r.term, number})
		}
		err = r.extend(entries...)
	}
	term, length := r.term, len(r.log)
	r.mu.Unlock()
	if err != nil {
		return err
	}
	stored := r.poll(func(peer zoneServer) bool { return r.update(ctx, peer, term) >= length })
	r.mu.Lock()
	defer r.mu.Unlock()
	if !stored || r.term != term {
		return errNotCommitted
	}
	r.ready = true
	return r.apply(length)
}

// update sends the next entries to a peer. It returns how many entries of this log the peer has confirmed, or -1.
func (r *raft) update(ctx context.Context, peer zoneServer, term int64) int {
	r.mu.Lock()
	if r.term != term {
		r.mu.Unlock()
		return -1
	}
	from := r.next[peer.id]
	to := min(len(r.log), from+maxEntries)
	request := peerRequest{From: r.id, Term: term, Index: from, IndexTerm: r.termAt(from), Entries: slices.Clone(r.log[from:to]), Commit: r.applied}
	r.mu.Unlock()
	response, err := r.send(ctx, peer, request)
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case err != nil || r.term != term:
		return -1
	case !response.OK:
		r.next[peer.id] = min(response.Applied, len(r.log))
		return -1
	}
	r.next[peer.id] = max(to, r.next[peer.id])
	return to
}
