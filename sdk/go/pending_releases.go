package baton

import (
	"maps"
	"slices"
)

// pendingReleases has the holds whose release the cluster has not confirmed. It is indexed, because
// every acquisition searches it under the session's mutex. The zero value is empty.
type pendingReleases struct {
	all holdsByID
	// byName has the holds in each wait queue.
	byName map[string]holdsByID
	// untaken has the lingering releases that no acquisition carries.
	untaken holdsByID
	// due has the releases that do not linger, oldest first.
	due []*Hold
}

// holdsByID is a set of holds, which is nil while it is empty.
type holdsByID map[uint64]*Hold

func (set holdsByID) with(h *Hold) holdsByID {
	if set == nil {
		set = holdsByID{}
	}
	set[h.id] = h
	return set
}

// without drops an emptied map, because iteration takes time in proportion to a map's peak size.
func (set holdsByID) without(h *Hold) holdsByID {
	if delete(set, h.id); len(set) == 0 {
		return nil
	}
	return set
}

// add adds a release, which is due unless the hold's linger is set.
func (p *pendingReleases) add(h *Hold) {
	p.all = p.all.with(h)
	if p.byName == nil {
		p.byName = map[string]holdsByID{}
	}
	for _, name := range h.names {
		p.byName[name] = p.byName[name].with(h)
	}
	if h.linger == nil {
		p.makeDue(h)
	} else {
		p.untaken = p.untaken.with(h)
	}
}

func (p *pendingReleases) makeDue(h *Hold) {
	p.untaken, p.due = p.untaken.without(h), append(p.due, h)
}

// take marks a lingering release as carried. It returns false if the release is due or carried.
func (p *pendingReleases) take(h *Hold) bool {
	isFree := p.untaken[h.id] != nil
	p.untaken = p.untaken.without(h)
	return isFree
}

// end removes a release from all but due, and wakes the callers that wait for it.
func (p *pendingReleases) end(h *Hold) {
	p.all, p.untaken = p.all.without(h), p.untaken.without(h)
	for _, name := range h.names {
		if p.byName[name].without(h) == nil {
			delete(p.byName, name)
		}
	}
	close(h.released)
}

// carried returns the sorted IDs that share one of the names, and with mayWait the untaken ones.
func (p *pendingReleases) carried(names []string, mayWait bool) (ids []uint64) {
	for _, name := range names {
		ids = slices.AppendSeq(ids, maps.Keys(p.byName[name]))
	}
	if mayWait {
		ids = slices.AppendSeq(ids, maps.Keys(p.untaken))
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}
