package baton

import (
	"cmp"
	"encoding"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"
)

// strictOptions select the format of [json.Marshal], but fail where that would lose content. The
// error semantics of json/v2 would also refuse harmless types, such as a struct that embeds a mutex.
var strictOptions = jsonv2.JoinOptions(
	json.DefaultOptionsV1(),
	jsontext.AllowInvalidUTF8(false),
	jsontext.AllowDuplicateNames(false),
	jsonv2.WithMarshalers(jsonv2.MarshalToFunc(checkStruct)),
)

// marshalStrictly is like [json.Marshal]. Its error includes a remedy.
func marshalStrictly(value any) ([]byte, error) {
	data, err := jsonv2.Marshal(value, strictOptions)
	if err == nil {
		return data, nil
	}
	if loss, ok := errors.AsType[*lossError](err); ok {
		return nil, loss
	}
	if _, ok := errors.AsType[*json.UnsupportedTypeError](err); ok {
		return nil, fmt.Errorf("%w; convert the value first, such as an iterator with slices.Collect", err)
	}
	return nil, fmt.Errorf("%w; correct the value, or use []byte for content that JSON cannot represent", err)
}

// lossError describes a struct whose content encoding/json would drop.
type lossError struct{ error }

// checkStruct receives a pointer to each value. With [errors.ErrUnsupported], it leaves the value
// to the usual encoding.
func checkStruct(encoder *jsontext.Encoder, pointer any) error {
	value := reflect.ValueOf(pointer).Elem()
	if value.Kind() != reflect.Struct {
		return errors.ErrUnsupported
	}
	_, isError := pointer.(error)
	switch t, shape := value.Type(), shapeOf(value.Type()); {
	case shape.conflict != "":
		return &lossError{fmt.Errorf("%v has several fields named %q; give each a distinct json tag", t, shape.conflict)}
	case !shape.isOpaque:
	case shape.needsPointer:
		// The format of json.Marshal ignores the method of a big.Int that is not addressable.
		return jsonv2.MarshalEncode(encoder, pointer, jsonv2.WithMarshalers(nil))
	case isError:
		return &lossError{fmt.Errorf("%v has no exported fields; use the text of its Error method", t)}
	case !value.IsZero():
		const remedy = `copy its content to a slice, a map or exported fields, or omit it with the tag json:"-"`
		return &lossError{fmt.Errorf("%v has no exported fields; %s", t, remedy)}
	}
	return errors.ErrUnsupported
}

// structShape describes what encoding/json omits from a struct type.
type structShape struct {
	// isOpaque means that the type has no exported field, json tag or marshal method.
	isOpaque bool
	// needsPointer means that a pointer to the type has a marshal method.
	needsPointer bool
	// conflict is a name that several fields claim with equal precedence, so that none is encoded.
	conflict string
}

var shapes sync.Map // from reflect.Type to structShape

func shapeOf(t reflect.Type) structShape {
	if shape, ok := shapes.Load(t); ok {
		return shape.(structShape)
	}
	var shape structShape
	if !hasMarshalMethod(t) {
		shape.needsPointer = hasMarshalMethod(reflect.PointerTo(t))
		shape.isOpaque, shape.conflict = inspectFields(t)
		if shape.needsPointer {
			shape.conflict = ""
		}
	}
	shapes.Store(t, shape)
	return shape
}

func hasMarshalMethod(t reflect.Type) bool {
	return slices.ContainsFunc([]reflect.Type{
		reflect.TypeFor[json.Marshaler](), reflect.TypeFor[jsonv2.MarshalerTo](),
		reflect.TypeFor[encoding.TextMarshaler](), reflect.TypeFor[encoding.TextAppender](),
	}, t.Implements)
}

// inspectFields visits embedded structs breadth-first, because a shallower field hides a deeper one.
func inspectFields(root reflect.Type) (isOpaque bool, conflict string) {
	type claim struct {
		name     string
		isTagged bool
	}
	isOpaque = true
	visited, taken := map[reflect.Type]bool{}, map[string]bool{}
	for level := []reflect.Type{root}; len(level) > 0; {
		var deeper []reflect.Type
		claims := map[claim]int{}
		for _, t := range level {
			visited[t] = true
			for field := range t.Fields() {
				tag, hasTag := field.Tag.Lookup("json")
				name, _, _ := strings.Cut(tag, ",")
				inner := field.Type
				if inner.Kind() == reflect.Pointer {
					inner = inner.Elem()
				}
				isOpaque = isOpaque && !hasTag
				switch embeds := field.Anonymous && inner.Kind() == reflect.Struct; {
				case tag == "-":
				case embeds && name == "":
					deeper = append(deeper, inner)
				case embeds || field.IsExported():
					isOpaque = false
					claims[claim{cmp.Or(name, field.Name), name != ""}]++
				}
			}
		}
		for c, count := range claims {
			if count > 1 && !taken[c.name] && (c.isTagged || claims[claim{c.name, true}] == 0) {
				return false, c.name
			}
		}
		for c := range claims {
			taken[c.name] = true
		}
		level = slices.DeleteFunc(deeper, func(t reflect.Type) bool { return visited[t] })
	}
	return isOpaque, ""
}
