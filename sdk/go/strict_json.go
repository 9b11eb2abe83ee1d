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
)

// checkedOptions make encoding several times slower, because checkStruct receives every value.
var checkedOptions = jsonv2.JoinOptions(
	strictOptions, jsonv2.WithMarshalers(jsonv2.MarshalToFunc(checkStruct)),
)

// marshalStrictly is like [json.Marshal]. Its error includes a remedy.
func marshalStrictly(value any) ([]byte, error) {
	options := strictOptions
	if needsCheck(reflect.ValueOf(value), 0) {
		options = checkedOptions
	}
	data, err := jsonv2.Marshal(value, options)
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

// needsCheck reports whether checkStruct may act on a part of value. It calls no marshal method,
// and may also return true for a field that the encoder omits.
func needsCheck(value reflect.Value, depth int) bool {
	const depthMax = 100 // ends a cycle, which the encoder reports
	switch kind := value.Kind(); {
	case isScalar(kind):
		return false
	case depth > depthMax:
		return true
	case kind == reflect.Pointer, kind == reflect.Interface:
		return needsCheck(value.Elem(), depth+1)
	}
	switch t, shape := value.Type(), shapeOf(value.Type()); {
	case shape.hasMethod, shape.needsPointer && value.CanAddr():
	case shape.conflict != "":
		return true
	case shape.isOpaque:
		return shape.needsPointer || shape.isError || hasContent(value)
	case t.Kind() == reflect.Struct:
		return slices.ContainsFunc(shape.fields, func(index []int) bool {
			field, _ := value.FieldByIndexErr(index) // invalid behind a nil pointer
			return needsCheck(field, depth+1)
		})
	case isScalar(t.Elem().Kind()):
	case t == reflect.TypeFor[map[string]any](): // reflection would allocate each entry
		for _, element := range value.Interface().(map[string]any) {
			if needsCheck(reflect.ValueOf(element), depth+1) {
				return true
			}
		}
	case t.Kind() == reflect.Map:
		for entry := value.MapRange(); entry.Next(); {
			if needsCheck(entry.Value(), depth+1) {
				return true
			}
		}
	default:
		for i := range value.Len() {
			if needsCheck(value.Index(i), depth+1) {
				return true
			}
		}
	}
	return false
}

// isScalar reports whether a kind has no parts for the encoder to visit.
func isScalar(k reflect.Kind) bool {
	return k != reflect.Struct && k != reflect.Map && k != reflect.Slice && k != reflect.Array &&
		k != reflect.Pointer && k != reflect.Interface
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
	switch t, shape := value.Type(), shapeOf(value.Type()); {
	case shape.conflict != "":
		return &lossError{fmt.Errorf("%v has several fields named %q; give each a distinct json tag", t, shape.conflict)}
	case !shape.isOpaque:
	case shape.needsPointer:
		// The format of json.Marshal ignores the method of a big.Int that is not addressable.
		return jsonv2.MarshalEncode(encoder, pointer, jsonv2.WithMarshalers(nil))
	case shape.isError:
		return &lossError{fmt.Errorf("%v has no exported fields; use the text of its Error method", t)}
	case hasContent(value):
		const remedy = `copy its content to a slice, a map or exported fields, or omit it with the tag json:"-"`
		return &lossError{fmt.Errorf("%v has no exported fields; %s", t, remedy)}
	}
	return errors.ErrUnsupported
}

var lockTypes = []reflect.Type{
	reflect.TypeFor[sync.Mutex](), reflect.TypeFor[sync.RWMutex](),
	reflect.TypeFor[sync.Once](), reflect.TypeFor[sync.WaitGroup](),
}

// hasContent reports whether value is nonzero apart from its locks, whose state it must not read.
func hasContent(value reflect.Value) bool {
	part, count := value.Field, value.NumField
	switch {
	case value.Kind() == reflect.Array:
		part, count = value.Index, value.Len
	case value.Kind() != reflect.Struct:
		return !value.IsZero()
	case slices.ContainsFunc(lockTypes, value.Type().ConvertibleTo):
		return false
	}
	for i := range count() {
		if hasContent(part(i)) {
			return true
		}
	}
	return false
}

// typeShape describes how encoding/json treats a type.
type typeShape struct {
	// hasMethod means that the type has a marshal method, and needsPointer that only its pointer has.
	hasMethod, needsPointer bool
	// isOpaque means that the type is a struct without an exported field, json tag or marshal method.
	isOpaque bool
	// isError means that the type or its pointer is an error.
	isError bool
	// conflict is a name that several fields claim with equal precedence, so that none is encoded.
	conflict string
	// fields has the index sequence of each field that may be encoded.
	fields [][]int
}

var shapes sync.Map // from reflect.Type to *typeShape

func shapeOf(t reflect.Type) *typeShape {
	if shape, ok := shapes.Load(t); ok {
		return shape.(*typeShape)
	}
	shape, pointer := &typeShape{hasMethod: hasMarshalMethod(t)}, reflect.PointerTo(t)
	shape.needsPointer = !shape.hasMethod && hasMarshalMethod(pointer)
	shape.isError = pointer.Implements(reflect.TypeFor[error]())
	if !shape.hasMethod && t.Kind() == reflect.Struct {
		shape.isOpaque, shape.conflict, shape.fields = inspectFields(t)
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
func inspectFields(root reflect.Type) (isOpaque bool, conflict string, fields [][]int) {
	type claim struct {
		name     string
		isTagged bool
	}
	isOpaque = true
	visited, taken := map[reflect.Type]bool{}, map[string]bool{}
	for level := []reflect.StructField{{Type: root}}; len(level) > 0; {
		var deeper []reflect.StructField
		claims := map[claim]int{}
		for _, parent := range level {
			visited[parent.Type] = true
			for field := range parent.Type.Fields() {
				index := slices.Concat(parent.Index, field.Index)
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
					deeper = append(deeper, reflect.StructField{Type: inner, Index: index})
				case embeds || field.IsExported():
					isOpaque, fields = false, append(fields, index)
					claims[claim{cmp.Or(name, field.Name), name != ""}]++
				}
			}
		}
		for c, count := range claims {
			if count > 1 && !taken[c.name] && (c.isTagged || claims[claim{c.name, true}] == 0) {
				conflict = cmp.Or(conflict, c.name)
			}
		}
		for c := range claims {
			taken[c.name] = true
		}
		level = slices.DeleteFunc(deeper, func(f reflect.StructField) bool { return visited[f.Type] })
	}
	return isOpaque, conflict, fields
}
