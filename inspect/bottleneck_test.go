package inspect

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

func waitFor(name, kind string, calls int, inside ...string) SlowWait {
	w := SlowWait{Client: "a", Name: name, Key: name, Kind: kind, Count: calls, Age: 2 * time.Second}
	for _, key := range inside {
		w.Inside = append(w.Inside, LongHold{Client: "a", Key: key})
	}
	return w
}

func TestBottlenecksFollowHolders(t *testing.T) {
	permits := func(client string, age time.Duration, n int) []LongHold {
		return slices.Repeat([]LongHold{{Client: client, Key: "jobs", Kind: "permit", Count: 1, Age: age}}, n)
	}
	followers := waitFor("leader", "fenced", 21)
	standbys := waitFor("nightly", "lock", 2)
	followers.Expected, standbys.Expected = true, true
	limited := []SlowWait{waitFor("jobs", "permit", 9), waitFor("api", "quota", 3)}
	const apart = `["jobs" (permit): 9 calls "api" (quota): 3 calls]`
	for name, c := range map[string]struct {
		all  Waits
		want string
	}{
		"nothing":   {Waits{}, `[]`},
		"standbys":  {Waits{Waits: []SlowWait{standbys, waitFor("nightly", "lock", 1)}}, `["nightly" (lock): 1 call]`},
		"followers": {Waits{Waits: []SlowWait{followers, waitFor("x", "fenced", 1)}}, `["x" (fenced): 1 call]`},
		"chain": {
			Waits{Waits: []SlowWait{waitFor("x", "lock", 5), waitFor("y", "lock", 1, "x"), waitFor("z", "lock", 1, "y"), waitFor("other", "lock", 6)}},
			`["z" (lock): 7 calls, 1 directly and 6 through "y" "other" (lock): 6 calls]`,
		},
		"cycle": {
			Waits{Waits: []SlowWait{waitFor("x", "lock", 1, "y"), waitFor("y", "lock", 1, "x"), waitFor("y", "lock", 4)}},
			`["x" (lock): 6 calls, 1 directly and 5 through "y"]`,
		},
		"own hold":                 {Waits{Waits: []SlowWait{waitFor("x", "write", 1, "x")}}, `["x" (write): 1 call]`},
		"empty key":                {Waits{Waits: []SlowWait{waitFor("", "lock", 1)}}, `["" (lock): 1 call]`},
		"permits":                  {Waits{Waits: limited, Holds: permits("a", 3*time.Second, 4)}, `["api" (quota): 12 calls, 3 directly and 9 probably through "jobs"]`},
		"permits of other clients": {Waits{Waits: limited, Holds: permits("b", 3*time.Second, 4)}, apart},
		"most holders don't wait":  {Waits{Waits: limited, Holds: permits("a", 3*time.Second, 6)}, apart},
		"holders hang":             {Waits{Waits: limited, Holds: permits("a", time.Minute, 4)}, apart},
	} {
		if got := fmt.Sprint(c.all.Bottlenecks()); got != c.want {
			t.Errorf("%s:\n got %s\nwant %s", name, got, c.want)
		}
	}
}

// Forty calls wait for a lock whose holder waits for a rate limiter.
func ExampleBottleneck() {
	lock := Call{Name: "export", Key: "export", Kind: "lock", Count: 40}
	limiter := Call{Name: "api", Key: "api", Kind: "limiter", Count: 1}
	all := Waits{Waits: []SlowWait{{Call: lock}, {Call: limiter, Inside: []LongHold{{Call: lock}}}}} // as from Client.Waits

	fmt.Println(all.Bottlenecks()[0])
	// Output: "api" (limiter): 41 calls, 1 directly and 40 through "export"
}
