// Package recipes runs the recipes of the guide, with the text that their pages show, in fake time.
//
// Three processes run a recipe against fakes that count violations by themselves (fakes_test.go). Each history has one disturbance:
// callers leave, a rolling deploy, a crash, an empty restart of Redis, or a service that hangs or refuses (trial_test.go). A calm
// period follows, in which all work must finish.
//
// A recipe names the faults that it prevents, and quotes the sentence in which its page lists the exceptions (recipes_test.go). The
// trial allows a fault only in a disturbance that this sentence names. A trap is a tempting form of a recipe (traps_test.go). It must
// break the promise, which shows that the trial can find the fault.
//
// To change a recipe, change its page and its function in pages_test.go alike. A seed fixes the disturbances, but not the order of
// goroutines, so replay a failure with -count. The flag -seeds sets the number of histories for each disturbance.
package recipes
