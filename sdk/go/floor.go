package baton

import (
	"cmp"
	"context"
	"errors"
)

// The oldest cluster that this client supports.
const (
	floorLevel   = 22
	floorVersion = "0.2.0"
)

const capabilitiesPath = "/v1/capabilities"

var errNoVersion = errors.New("the response to " + capabilitiesPath + " has no version")

// checkFloor fails unless the cluster is new enough for call, because an older member can ignore a
// field such as the filter of a purge. Until a check has passed, it makes one attempt to fetch the
// capabilities from r.
//
// The fetch is a step of the call's attempt, so it shares the call's deadline, retries and
// connection, but cannot put the call's outcome in doubt.
func (t *transport) checkFloor(ctx context.Context, call request, r *route) error {
	if t.meetsFloor.Load() || !call.isNative() || call.path == capabilitiesPath {
		return nil
	}
	if r.preparing.acquire(ctx) != nil {
		return ctx.Err()
	}
	defer r.preparing.release()
	if t.meetsFloor.Load() {
		return nil
	}
	var response struct {
		Version        string
		ClusterVersion string `json:"cluster_version"`
		Level          uint32 `json:"feature_level"`
	}
	req := request{path: capabilitiesPath, payload: []byte("{}"), lane: call.lane}
	err := r.fetch(ctx, req, "", &response)
	switch {
	case err != nil:
	case response.Version == "":
		err = errNoVersion
	case response.Level < floorLevel:
		err = newError(ErrUnsupported,
			"this client needs Baton %s or later, but the cluster runs %s: upgrade all members first",
			floorVersion, cmp.Or(response.ClusterVersion, response.Version))
	default:
		t.meetsFloor.Store(true)
	}
	return err
}
