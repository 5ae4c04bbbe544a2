package main

import (
	"fmt"
	"reflect"

	"github.com/holdfast-go/holdfast"
)

// aliases has the public types that are declared in internal packages, by their public names. apidiff doesn't look
// behind such an alias.
var aliases = map[string]any{
	"NotAcquiredError":   new(holdfast.NotAcquiredError),
	"NotHeldError":       new(holdfast.NotHeldError),
	"NotReplicatedError": new(holdfast.NotReplicatedError),
	"Reason":             new(holdfast.Reason),
	"Acquired":           new(holdfast.Acquired),
	"Refused":            new(holdfast.Refused),
	"Released":           new(holdfast.Released),
	"HoldLost":           new(holdfast.HoldLost),
	"Renewed":            new(holdfast.Renewed),
	"RenewalFailed":      new(holdfast.RenewalFailed),
	"Wanted":             new(holdfast.Wanted),
	"HeldLock":           new(holdfast.HeldLock),
	"Subject":            new(holdfast.Subject),
	"Check":              new(holdfast.Check),
	"CheckName":          new(holdfast.CheckName),
	"CheckStatus":        new(holdfast.CheckStatus),
	"ShardedPubSub":      new(holdfast.ShardedPubSub),
}

func init() {
	modes["fields"] = func([]string) {
		for name, v := range aliases {
			listMembers(name, reflect.TypeOf(v))
		}
	}
}

// listMembers prints a line for each method and exported field of the type that t points to. A line begins with
// Type.Member.
func listMembers(name string, t reflect.Type) {
	for m := range t.Methods() {
		fmt.Println(name+"."+m.Name, "method")
	}
	if t = t.Elem(); t.Kind() == reflect.Struct {
		for _, f := range reflect.VisibleFields(t) {
			if f.IsExported() {
				fmt.Println(name+"."+f.Name, f.Type.Name(), f.Type.Kind())
			}
		}
	}
}
