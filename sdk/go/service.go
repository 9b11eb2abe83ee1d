package baton

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"maps"
	"reflect"
	"slices"
)

// Status tells clients whether an instance accepts requests.
type Status string

// The statuses of an instance.
const (
	StatusReady    Status = "READY"    // The instance accepts requests.
	StatusDraining Status = "DRAINING" // The instance finishes its in-flight requests and accepts no new ones.
	StatusFailing  Status = "FAILING"  // The instance cannot serve requests at present.
)

// Instance is one process of a service.
type Instance struct {
	// Address is where clients reach the instance, such as "10.0.0.7:8080". Required.
	Address string
	// ID identifies the instance within the service. Default: Address.
	ID string
	// Weight is the load-balancing weight relative to the other instances. Registering with 0 selects the default of 1.
	Weight int
	// Status defaults to [StatusReady].
	Status Status
	// Metadata holds attributes such as a zone or a version.
	Metadata map[string]string
}

func (i Instance) encode() object {
	metadata := object{}
	for key, value := range i.Metadata {
		metadata[key] = value
	}
	status := cmp.Or(i.Status, StatusReady)
	return object{"address": i.Address, "id": i.ID, "weight": cmp.Or(i.Weight, 1), "status": status, "metadata": metadata}
}

type wireInstance struct {
	Instance
	Weight *int // absent means 1, but another client can register 0
}

func (w wireInstance) toInstance() Instance {
	i := w.Instance
	i.ID, i.Status, i.Weight = cmp.Or(i.ID, i.Address), cmp.Or(i.Status, StatusReady), 1
	if w.Weight != nil {
		i.Weight = *w.Weight
	}
	return i
}

// Service is a named set of instances.
type Service struct {
	c    *Client
	name string
}

// Service returns the service with this name.
func (c *Client) Service(name string) *Service { return &Service{c, name} }

// Register publishes an instance until the registration or the client is closed, and replaces any other instance with the
// same ID. The context limits only this call.
func (s *Service) Register(ctx context.Context, instance Instance) (*Registration, error) {
	instance.Metadata = maps.Clone(instance.Metadata)
	m := &Membership{c: s.c, kind: "service", name: s.name, instance: &instance}
	if err := m.start(ctx); err != nil {
		return nil, err
	}
	return &Registration{m}, nil
}

// Find returns all instances in ID order, whatever their status.
func (s *Service) Find(ctx context.Context) ([]Instance, error) {
	var response struct{ Instances []wireInstance }
	if err := s.c.t.read(ctx, "/v1/service/find", object{"service": s.name}, &response); err != nil {
		return nil, err
	}
	instances := make([]Instance, len(response.Instances))
	for i, found := range response.Instances {
		instances[i] = found.toInstance()
	}
	return instances, nil
}

type serviceChanges struct {
	Snapshot  bool
	Instances []wireInstance
	Removed   []string
}

// Watch yields the result of [Service.Find], and again after each change. Successive results share their Metadata maps. To
// read the latest result at any time, pass the sequence to [NewView].
//
// After the first result, the sequence outlasts outages. It ends with an error, such as that of ctx.
func (s *Service) Watch(ctx context.Context) iter.Seq2[[]Instance, error] {
	return func(yield func([]Instance, error) bool) {
		var known map[string]Instance
		what := fmt.Sprintf("the view of service %q", s.name)
		for changes, err := range feed[serviceChanges](ctx, s.c.t, what, "/v1/service/changes", object{"service": s.name}) {
			if err != nil {
				yield(nil, err)
				return
			}
			next := map[string]Instance{}
			if !changes.Snapshot {
				maps.Copy(next, known)
			}
			for _, id := range changes.Removed {
				delete(next, id)
			}
			for _, found := range changes.Instances {
				instance := found.toInstance()
				next[instance.ID] = instance
			}
			if reflect.DeepEqual(known, next) {
				continue
			}
			known = next
			if !yield(slices.SortedFunc(maps.Values(known), func(a, b Instance) int { return cmp.Compare(a.ID, b.ID) }), nil) {
				return
			}
		}
	}
}

// Group is a named set of live members.
type Group struct {
	c    *Client
	name string
}

// Group returns the group with this name.
func (c *Client) Group(name string) *Group { return &Group{c, name} }

// Join adds a member until the membership or the client is closed, and replaces any other member with the same name. The
// context limits only this call.
func (g *Group) Join(ctx context.Context, member, value string) (*Membership, error) {
	m := &Membership{c: g.c, kind: "group", name: g.name, fields: object{"member": member, "value": value}}
	if err := m.start(ctx); err != nil {
		return nil, err
	}
	return m, nil
}

// Members returns the value of each member by name.
func (g *Group) Members(ctx context.Context) (map[string]string, error) {
	var response struct {
		Members []struct{ Member, Value string }
	}
	if err := g.c.t.read(ctx, "/v1/group/list", object{"group": g.name}, &response); err != nil {
		return nil, err
	}
	members := make(map[string]string, len(response.Members))
	for _, found := range response.Members {
		members[found.Member] = found.Value
	}
	return members, nil
}
