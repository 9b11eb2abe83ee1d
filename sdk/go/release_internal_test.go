package baton

import "testing"

func TestAnAcquisitionCarriesMorePendingReleasesThanOtherCalls(t *testing.T) {
	names := []string{"a"}
	s := &session{lease: t.Context()}
	for id := range uint64(carriedMax + 1) {
		s.pending = append(s.pending, &Hold{holdState: &holdState{id: id + 1, names: names}})
	}
	c := &Client{sessions: []*session{s}}
	releases, _ := c.releasesFor(names, true)
	if got := len(releases[0]["ids"].([]uint64)); got != 50_000 {
		t.Errorf("the acquisition carries %d IDs", got)
	}
}
