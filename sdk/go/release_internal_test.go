package baton

import (
	"slices"
	"testing"
)

func TestAnAcquisitionCarriesMorePendingReleasesThanOtherCalls(t *testing.T) {
	names := []string{"a"}
	s := &session{lease: t.Context()}
	for id := range uint64(carriedMax + 1) {
		s.pending.add(&Hold{holdState: &holdState{id: id + 1, names: names}})
	}
	c := &Client{sessions: []*session{s}}
	releases, _ := c.releasesFor(names, true)
	if got := len(releases[0]["ids"].([]uint64)); got != 50_000 {
		t.Errorf("the acquisition carries %d IDs", got)
	}
}

func TestAnAcquisitionVisitsOnlyTheReleasesThatItCarries(t *testing.T) {
	s := &session{lease: t.Context()}
	unrelated := &Hold{holdState: &holdState{id: 1, names: []string{"c"}}}
	s.pending.add(unrelated)
	s.pending.add(&Hold{holdState: &holdState{id: 2, names: []string{"a", "b"}}})
	// A visit now panics.
	unrelated.holdState = nil
	c := &Client{sessions: []*session{s}}
	releases, _ := c.releasesFor([]string{"a", "b"}, true)
	if got := releases[0]["ids"].([]uint64); !slices.Equal(got, []uint64{2}) {
		t.Errorf("the acquisition carries %v", got)
	}
}

func TestAConfirmedReleaseLeavesNoIndexEntry(t *testing.T) {
	s := &session{}
	names := []string{"a", "b", "a"}
	s.pending.add(&Hold{holdState: &holdState{id: 1, names: names, released: make(chan struct{})}})
	if err := s.confirmReleases([]releasedHold{{ID: 1}}); err != nil {
		t.Fatal(err)
	}
	if p := s.pending; len(p.all)+len(p.byName)+len(p.untaken)+len(p.due) > 0 {
		t.Errorf("the pending releases are %+v", p)
	}
}
