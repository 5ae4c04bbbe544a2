// Package frameworks has examples of which context to pass with gin and fiber. Each framework reuses its own context
// for later requests, and that context hides a hold that middleware has set. So pass the context.Context of the
// request instead.
package frameworks
