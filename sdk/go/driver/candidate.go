package main

import (
	"context"
	"strconv"

	"baton.example/baton"
)

// startCandidate starts a candidate whose listener returns only on the command finish.
func (d *driver) startCandidate(ctx context.Context, c command) {
	var latest *work
	listener := func(isLeader bool, term *baton.Hold) {
		if isLeader {
			latest = &work{hold: term, check: term.Check}
			d.start(c, latest, term.Token(), event{})
		} else {
			d.emit(event{"id": c.ID, "event": "stopped", "work": latest.number})
		}
		if finish := <-latest.finish; finish.Outcome == "fail" {
			panic(errBoom)
		}
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.candidates[c.ID] = d.client.Election(c.Name).Candidate(ctx, c.Value, nil, baton.OnTerm(listener))
}

func (d *driver) leader(ctx context.Context, c command, done event) error {
	d.mu.Lock()
	candidate := d.candidates[c.Target]
	d.mu.Unlock()
	leader, err := candidate.Leader(ctx)
	if done["leads"] = candidate.IsLeader(); leader != nil {
		done["token"], done["value"] = strconv.FormatInt(leader.Token, 10), leader.Value
	}
	return err
}
