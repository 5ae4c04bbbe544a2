// Package frameworks has middleware that locks with gin and fiber, and shows which context to pass. Each framework
// reuses its own context for later requests, and that context hides a hold that middleware has set. So pass the
// context.Context of the request instead.
//
// It also has adapters that run the middleware of package holdfasthttp in gin, echo and fiber. They give Idempotency the
// handler's whole response, which the frameworks' own adapters don't.
package frameworks
