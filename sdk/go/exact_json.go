package baton

import (
	"bytes"
	"encoding/json"
	"reflect"
	"strconv"
	"strings"
)

// exactDigitsMax is the number of digits up to which a float64 can hold every integer.
const exactDigitsMax = 15

// unmarshalExactly is like [json.Unmarshal]. In a value of type any, an integer that a float64 would change is a [json.Number].
func unmarshalExactly(data []byte, out any) error {
	if !hasLongNumber(data) || !json.Valid(data) {
		return json.Unmarshal(data, out)
	}
	decoder := json.NewDecoder(bytes.NewReader(data))
	decoder.UseNumber()
	if err := decoder.Decode(out); err != nil {
		return err
	}
	restoreFloats(reflect.ValueOf(out), map[any]bool{})
	return nil
}

func hasLongNumber(data []byte) bool {
	digits := 0
	for _, char := range data {
		if digits++; char < '0' || char > '9' {
			digits = 0
		} else if digits > exactDigitsMax {
			return true
		}
	}
	return false
}

// restoreFloats converts each [json.Number] in a value of type any to the usual float64, unless that changes an integer. seen
// has the pointers so far, because an UnmarshalJSON method can create a cycle.
func restoreFloats(value reflect.Value, seen map[any]bool) {
	switch value.Kind() {
	case reflect.Interface:
		if !value.CanSet() {
			return
		} else if number, isNumber := value.Interface().(json.Number); !isNumber {
			restoreFloats(value.Elem(), seen)
		} else if float, isExact := toFloat(number); isExact && value.NumMethod() == 0 {
			value.Set(reflect.ValueOf(float))
		}
	case reflect.Pointer:
		if value.CanInterface() && !value.IsNil() && !seen[value.Interface()] {
			seen[value.Interface()] = true
			restoreFloats(value.Elem(), seen)
		}
	case reflect.Struct:
		for field, member := range value.Fields() {
			if field.IsExported() || field.Anonymous {
				restoreFloats(member, seen)
			}
		}
	case reflect.Slice, reflect.Array:
		for i := range value.Len() {
			restoreFloats(value.Index(i), seen)
		}
	case reflect.Map:
		for entries := value.MapRange(); value.CanInterface() && entries.Next(); {
			// The values of a map cannot be changed in place.
			item := reflect.New(value.Type().Elem()).Elem()
			item.Set(entries.Value())
			restoreFloats(item, seen)
			value.SetMapIndex(entries.Key(), item)
		}
	}
}

// toFloat reports whether a number has a fraction or an exponent, or keeps both its value and its digits as a float64.
func toFloat(number json.Number) (_ float64, isExact bool) {
	float, err := number.Float64()
	text := number.String()
	isSame := strconv.FormatFloat(float, 'f', 0, 64) == text && strconv.FormatFloat(float, 'f', -1, 64) == text
	return float, err == nil && (isSame || strings.ContainsAny(text, ".eE"))
}
