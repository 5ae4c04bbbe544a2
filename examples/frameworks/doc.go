// Package frameworks has examples of which context to pass with gin and fiber. Both reuse their own context for later
// requests, and it hides a hold that middleware has set. So pass the context.Context of the request instead.
package frameworks
